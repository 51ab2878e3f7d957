"""Inventories: each node's guarded crontab lines, and their schedules.

Read `model.py` first. `local_inventory.py` scans this node, and `cluster_inventory.py` collects the others.
"""
