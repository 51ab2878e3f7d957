"""Short forms of crontab commands, which tell jobs with generated names apart on a terminal.

A generated name has only the program, so all jobs of a framework are called `php-` and a digest. The names
are a stored format. The labels are only displayed, and their rules may change.
"""

import os
import re
from collections import Counter
from collections.abc import Mapping
from os.path import commonprefix
from typing import NamedTuple, TypeVar

from leader.base.sanitize import looks_generated
from leader.guards.line_name import leading_assignments
from leader.jobs.crontab.short_commands import shorten_command
from leader.model.job_status import JobCrontabLineView, JobStatus, JobStatusReport


class JobLabel(NamedTuple):
    """A shortened command, and its form for a column in which that would be cut before it differs."""

    text: str = ""
    narrow_text: str = ""


Key = TypeVar("Key")
JobLabels = Mapping[tuple[str, str], JobLabel]
"""The label of each job with a generated name, by name and election. Empty if its line is unreadable."""
DISTINCT_CHARS = 20
"""Labels should differ within this many characters, since a narrow column cuts them soon after."""
MAX_PROGRAM_CHARS = 12
MAX_DEPTH = 4
WORD = re.compile(r"[\w.-]+")


def job_labels(report: JobStatusReport, commands: Mapping[JobCrontabLineView, str]) -> JobLabels:
    """Return the labels of the jobs whose names are generated. `commands` has those of the readable lines."""
    unnamed = {}
    for job in filter(may_be_unnamed, report.jobs):
        command = next(filter(None, map(commands.get, job.lines)), "")
        if not ("LEADER_JOB" in command and leading_assignments(os.fsencode(command)).get("LEADER_JOB")):
            unnamed[job.job, job.election] = command
    return distinct_labels(unnamed)


def may_be_unnamed(job: JobStatus) -> bool:
    """Return whether a job's name may be generated. Only its command shows that `db-statistics` is not."""
    return looks_generated(job.job) and any(line.guard != "once" for line in job.lines)


def distinct_labels(commands: Mapping[Key, str]) -> dict[Key, JobLabel]:
    """Shorten the commands, so that different ones stay different."""
    texts = _without_duplicates(
        {key: shorten_command(command) for key, command in commands.items()}, commands
    )
    narrow = dict(texts)
    for _ in range(MAX_DEPTH):
        for keys in _equal_beginnings(narrow, DISTINCT_CHARS):
            narrow.update(zip(keys, _without_common_start([narrow[key] for key in keys]), strict=True))
    return {key: JobLabel(texts[key], text) for key, text in _without_duplicates(narrow, commands).items()}


def _without_duplicates(labels: Mapping[Key, str], commands: Mapping[Key, str]) -> dict[Key, str]:
    """Begin equal labels with a word that was left out. The same task of two sites differs in a directory."""
    distinct = dict(labels)
    for keys in _equal_beginnings(labels, None):
        words = [WORD.findall(commands[key]) for key in keys]
        counts = Counter(word for of_command in words for word in set(of_command))
        for key, of_command in zip(keys, words, strict=True):
            if own := [word for word in of_command if counts[word] < len(keys)]:
                distinct[key] = f"{min(own, key=counts.__getitem__)}: {labels[key]}"
    return distinct


def _equal_beginnings(labels: Mapping[Key, str], length: int | None) -> list[list[Key]]:
    groups: dict[str, list[Key]] = {}
    for key, label in labels.items():
        groups.setdefault(label[:length], []).append(key)
    return [keys for keys in groups.values() if len(keys) > 1]


def _without_common_start(labels: list[str]) -> list[str]:
    """Replace the words with which all labels begin by an ellipsis, but keep a short program name."""
    common = commonprefix(labels)  # noqa: RUF071 - these are no paths
    # If one label ends where the others continue, it keeps its last word.
    start = max(map(common.rfind, " " if common in labels else ' :=/_-"')) + 1
    program = common[: common.find(" ", 0, MAX_PROGRAM_CHARS + 1) + 1]
    if len(set(labels)) == 1 or start <= len(program):
        return labels
    return [f"{program}…{label[start:]}" for label in labels]
