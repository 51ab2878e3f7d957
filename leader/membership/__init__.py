"""The node registry: the entry that each node publishes on the Redis servers.

It serves status displays and the choice of successors. Its only part in safety is rule R7's check for two
servers behind one name. Read `entry.py` first, then `registry.py`.
"""
