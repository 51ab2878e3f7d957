"""Job history: the results of runs, disabled jobs and stored output.

Read `model/job_history.py` first. `store.py` keeps histories in shared records, and gives claims vetoes.
`maintenance.py` runs the cleanup, and `recent_runs.py` the display, on which no claim depends.
"""
