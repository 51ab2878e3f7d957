"""Inventories: each node's guarded crontab lines.

Read `model/inventory.py` first. `local_inventory.py` scans this node; `cluster_inventory.py` has the others.
"""
