"""Shared records: small persistent values that every agent and Redis server keeps a copy of.

Read `model.py` first. `store.py` replicates them.
"""
