"""Discovery and parsing of crontabs, as the installed cron daemon reads them."""
