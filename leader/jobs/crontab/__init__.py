"""Discovery and parsing of crontabs, as the installed cron daemon reads them.

Read `ownership.py` first, then `crontab_file.py` and `scanner.py`.
"""
