"""Cluster setup: configuration files, join tokens, the local Redis server and the service after pip.

Read `cluster.py` first, then `tokens.py` and `join.py`. `cli/setup/command.py` puts the steps in order.
"""
