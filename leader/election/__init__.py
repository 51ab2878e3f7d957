"""The election: which node leads.

Read `rules/__init__.py` first, then `rules/elector.py` and `beat.lua`. `driver.py` does their I/O.
"""
