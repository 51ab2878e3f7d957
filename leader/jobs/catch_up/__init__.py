"""Catching up: a missed run of a line with `LEADER_CATCH_UP` starts late, and never twice (rules R11, R12).

    selection.py            which run may start late
    owed_lines.py           whether every leader has had that run's line
    owed_line_recorder.py   the leader's upkeep of those lines; `owed_line_records.py` has their format
    evidence.py             whether a start of that run could have been lost with the servers' data
    start_file.py           this node's durable record of its starts
    data_epochs.py          since when each server has kept its data
    start_reports.py        the shared table in which the nodes publish their records
    ordering.py             which earlier run of its crontab a run waits for
    planner.py              the decision about each missed run, and its explanation
    service.py              the agent's I/O; `routes.py` lists its missed runs
    launcher.py             `leader job catch-up`, which starts the lines and trusts no agent
    stamps.py               the launcher's own record of its starts

Read `planner.py` first, then `launcher.py`. The claim itself is in `leader/jobs/claims`.
"""
