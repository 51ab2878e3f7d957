"""Service failover: leadership follows a node that can run the commands under `leader run --service`.

Read `policy.py` first. `monitor.py` does its I/O, and `leader/guards/service.py` is the other end.
"""
