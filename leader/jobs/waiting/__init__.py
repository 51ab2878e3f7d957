"""Runs that wait for their turn: `LEADER_NEEDS`, `LEADER_LOCK` and `LEADER_OVERLAP=wait`.

A run is claimed at its scheduled time, and waits afterwards. So it counts as running, and second starts,
missed runs, drains and stops need no further rules. Its guard asks its own agent until it may start
(`api/waiting.py`).

Read `service.py` first. `rules.py` has the decisions that need only histories, and `parents.py` feeds them.
`jobs/history/durations.py` keeps the waits out of a job's longest success.

The wait cannot come before the claim. Calls count as the same run only within the gap, 45 s by default, and a
wait can be much longer. Also, the followers would see no start meanwhile, as if the leader's cron had hung.

No setting lets a new run replace a running one, because a job that never finishes would then never raise an
alert.
"""
