"""Alerts: raising them for the cluster's problems, and sending notifications about them.

Read `engine.py` first. `senders.py` decides which node sends an alert, and `delivery.py` which messages it
tries. `messages.py` and `summary.py` word them, and `service.py` does their I/O.
"""
