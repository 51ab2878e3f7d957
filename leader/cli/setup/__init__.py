"""`leader setup`: its steps in order, and what it tells the administrator. Read `command.py` first."""
