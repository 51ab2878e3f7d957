"""Alerts: finding problems and missed runs, and sending notifications about them.

Read `problem_rules.py` first, then `engine.py`. `senders.py` decides which node sends an alert, and
`delivery.py` which messages it tries. `service.py` does their I/O.
"""
