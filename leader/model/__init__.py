"""Values that several packages share, with their pure rules. Nothing here uses I/O.

Each file has one subject. This one imports nothing, because `leader once` loads it.

Read `view.py` first, through which features see the cluster, then `job_history.py` and `inventory.py`.
"""
