"""Alerts: finding problems and missed runs, and sending notifications about them.

Read `problem_rules.py` first, then `engine.py`. `service.py` does their I/O.
"""
