"""Job history: the results of runs, disabled jobs and stored output.

Read `history.py` first. `store.py` keeps the histories in shared records.
"""
