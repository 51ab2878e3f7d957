"""One node: its registry entry, pause, step-down, hooks, health checks, watchdog and leadership history.

Read `own_entry.py` first, then `operator_commands.py`.
"""
