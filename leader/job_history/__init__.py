"""Job history: the results of runs, disabled jobs and stored output.

Read `history.py` first. `store.py` keeps the histories in shared records, and gives claims their vetoes.
`upkeep.py` runs the cleanup and the display, on which no claim depends.
"""
