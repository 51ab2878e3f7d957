"""Inventories: each node's guarded crontab lines.

Read `model/inventory.py` first. `local_inventory.py` scans this node; `cluster_inventory.py` has the others.
`reload_tracker.py` finds the files that cron may not have reloaded.
"""
