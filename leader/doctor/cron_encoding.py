"""Rules for the encoding and line endings of a crontab file."""

import codecs
import shlex
from collections.abc import Iterator

from leader.cron.crontab_file import UTF16_MARKS, has_cr_line_endings
from leader.cron.dialects import CronDialect
from leader.doctor import FindingSeverity
from leader.doctor.cron_problem import CrontabProblem

REMEDY = "save it as UTF-8 without a byte-order mark, with LF at line ends"


def check_encoding(content: bytes, cron: CronDialect, name: str) -> Iterator[CrontabProblem]:
    """Report encodings and line endings that cron misreads."""
    if content.startswith(UTF16_MARKS):
        yield _problem(0, "it is saved as UTF-16", f"{cron.name} cannot read that")
        return
    if content.startswith(codecs.BOM_UTF8):
        yield _problem(1, "it starts with a byte-order mark", f"{cron.name} treats it as part of the line")
    if has_cr_line_endings(content):
        remedy = rf"{REMEDY}: sed -i 's/\r/\n/g' {shlex.quote(name)}"
        yield _problem(0, "its lines end with CR", "cron reads the whole file as one line", remedy)
    elif b"\r\n" in content:
        number = content[: content.index(b"\r\n")].count(b"\n") + 1
        impact = "cron keeps the CR in each command and blank line"
        remedy = rf"{REMEDY}: sed -i 's/\r$//' {shlex.quote(name)}"
        yield _problem(number, "its lines end with CR LF", impact, remedy)


def _problem(number: int, summary: str, impact: str, remedy: str = REMEDY) -> CrontabProblem:
    return CrontabProblem(FindingSeverity.CRITICAL, "crontab-encoding", number, summary, impact, remedy)
