"""`leader cron`: its arguments, and the checks before its start. Read `command.py` first."""
