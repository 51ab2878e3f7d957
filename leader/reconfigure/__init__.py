"""Changes to the configuration of a running cluster.

Start reading at `change.py` for the server list and the lease, and at `setting_change.py` for other keys.
"""
