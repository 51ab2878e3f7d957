"""The commands that read the run log: `leader job runs` (`runs.py`) and `leader job logs` (`logs.py`).

Read `runs.py` first.
"""
