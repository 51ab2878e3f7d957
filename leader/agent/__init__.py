"""The agent process: start, reload, wiring, status and metrics.

Read `agent.py` first, which has the core and the lifecycle. `features.py` lists the supervised features,
`feature_wiring.py` builds them, and `supervisor.py` restarts one that fails.
"""
