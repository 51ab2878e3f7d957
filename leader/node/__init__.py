"""One node of the cluster: membership, pause, step-down, hooks, health checks, watchdog, leadership history.

Read `membership.py` first, then `operator_commands.py`.
"""
