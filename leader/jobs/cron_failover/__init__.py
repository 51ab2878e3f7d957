"""Cron failover: leadership follows a working cron, and hand-overs avoid due lines.

Read `policy.py` first. `readiness_monitor.py` does its I/O.
"""
