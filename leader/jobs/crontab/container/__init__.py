"""What `leader cron` shares with the scanner, the launcher and the commands.

That is its crontab, and the environment and log of its jobs. Read `scheduler_file.py` first.
"""
