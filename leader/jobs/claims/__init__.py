"""Claims: each scheduled run of `leader once` starts once.

Read `tick_claim.py` first, then `vote_tally.py` and `jobs.lua`. `coordinator.py` does their I/O.
`history_interface.py` and `cluster_interface.py` define all that claims need from other features.
"""
