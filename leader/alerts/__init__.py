"""Alerts: raising them for the cluster's problems, and sending notifications about them.

Read `engine.py` first, which raises alerts, and `Alert` in `notification_policy.py` for their states.
`resolver.py` ends them. `senders.py` decides which node sends an alert, and `delivery.py` which messages it
tries. `messages.py` and `summary.py` word them, and `service.py` does their I/O.
"""
