"""Alerts: raising them for the cluster's problems, and sending notifications about them.

Read `engine.py` first, which raises and ends alerts. `Alert` in `notification_policy.py` has their states.
`resolution.py` decides whether a problem is over, `senders.py` which node sends an alert, and `delivery.py`
which messages it tries. `messages.py` and `summary.py` word them, and `service.py` does their I/O.
"""
