"""Cluster setup: configuration files, join tokens and the local Redis server."""
