"""Catching up: a missed run of a line with `LEADER_CATCH_UP` starts late, and never twice (rule R11).

    missed_runs.py      which run may start late
    evidence.py         whether a start of that run could have been lost with the servers' data
    start_file.py       this node's durable record of its starts
    data_epochs.py      since when each server has kept its data
    start_reports.py    the shared table in which the nodes publish their records
    service.py          the agent's I/O; `routes.py` lists its missed runs
    launcher.py         `leader job catch-up`, which starts the lines; it trusts neither Redis nor the agent
    stamps.py           the launcher's own record of its starts

The claim itself is in `leader/claims`.
"""
