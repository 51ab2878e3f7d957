"""Changes to the configuration of a running cluster.

Read `change.py` first, for the server list and the lease. `setting_change.py` changes the other keys.
"""
