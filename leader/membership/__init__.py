"""The node registry: the entry that each node publishes on the Redis servers.

It serves status displays and the choice of successors. No safety decision depends on it.
Read `entry.py` first, then `registry.py`.
"""
