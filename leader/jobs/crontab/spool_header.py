"""Remove the header that crontab(1) hides, so that line numbers match `crontab -l` and `crontab -e`."""

import re

from leader.jobs.crontab.dialects import CronDialect
from leader.jobs.crontab.ownership import crontab_user


def strip_spool_header(path: str, content: bytes, cron: CronDialect) -> bytes:
    """Return the content of the crontab at `path` as its user sees it."""
    if not crontab_user(path):
        return content
    # Like crontab(1), skip any leading comments, whether or not it wrote them.
    return re.sub(rb"\A(?:#.*\n){0,%d}" % cron.spool_header_lines, b"", content)
