"""Changes to the server list or the lease of a running cluster. Start reading at `change.py`."""
