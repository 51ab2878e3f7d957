"""Remove the header that crontab(1) hides, so that line numbers match `crontab -l` and `crontab -e`."""

import re
from pathlib import PurePath

from leader.cron.dialects import CronDialect


def is_spool_file(path: str) -> bool:
    """Return whether the path is in the directory to which Debian's crontab(1) writes."""
    return PurePath(path).match("spool/cron/crontabs/*")


def strip_spool_header(path: str, content: bytes, cron: CronDialect) -> bytes:
    """Return the content of the crontab at `path` as its user sees it."""
    if not is_spool_file(path):
        return content
    # Like crontab(1), skip any leading comments, whether or not it wrote them.
    return re.sub(rb"\A(?:#.*\n){0,%d}" % cron.spool_header_lines, b"", content)
