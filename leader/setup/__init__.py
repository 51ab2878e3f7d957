"""Cluster setup: configuration files, join tokens and the local Redis server.

Read `cluster.py` first, then `tokens.py` and `join.py`. `cli/setup.py` puts the steps in order.
"""
