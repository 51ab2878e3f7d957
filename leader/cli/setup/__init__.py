"""`leader setup`: `command.py` puts the steps in order, and `report.py` says what remains to do."""
