"""Utilities that know no feature: the clock, files, durations, logging, scheduling and events.

Read `clock.py` first, then `steps.py` and `scheduling.py`. The other files can be read when you meet them.
"""
