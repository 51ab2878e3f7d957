"""Start a crontab line outside its schedule, as cron would. Read `manual_run.py` first."""
