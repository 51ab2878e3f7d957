"""Short forms of crontab commands, which tell jobs with generated names apart on a terminal.

A generated name has only the program, so all jobs of a framework are called `php-` and a digest. The names
are a stored format. The labels are only displayed, and their rules may change.
"""

import os
import re
from collections import Counter
from collections.abc import Iterator, Mapping
from os.path import commonprefix
from typing import NamedTuple, TypeVar

from leader.base.sanitize import looks_generated
from leader.guards.line_name import leading_assignments, main_program, split_commands
from leader.guards.start import is_assignment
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
SHELLS = ("sh", "bash", "dash", "zsh", "su", "flock")
"""The programs that take a shell line after `-c`."""
COMMAND_OPTION = re.compile(r"-[a-z]*c")
LAUNCHERS = (("bundle", "exec"), ("poetry", "run"), ("pipenv", "run"), ("uv", "run"))
INTERPRETER = re.compile(r"(php|python|ruby|perl|node|sh|bash|cronic|run-one)[0-9.]*")
DIRECTORY = re.compile(r"^(-[\w-]+=)?(?:[/.~$]|\w+://)[^\s?]*/(?=[^/?])")
"""The directories of a path or URL, also in an option. A bare `cache/clear` is usually the name of a task."""
DESCRIPTOR = re.compile(rb"(?<=\s)\d(?=[<>])")
"""The first digit of `2>&1`. The tokenizer of the stored names takes it for an argument."""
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


def shorten_command(command: str) -> str:
    """Return a line's programs and arguments, without guards, settings, directories and redirections."""
    commands = split_commands(DESCRIPTOR.sub(b"", os.fsencode(command)), keep_substitutions=True)
    # A line may consist of commands that usually only prepare another one, such as `echo`.
    found = list(_main_commands(commands, MAX_DEPTH)) or list(map(_without_guard, commands))
    shortened = (list(_shorten_words(words)) for words in found)
    text = "; ".join(" ".join(words) for words in shortened if words[0] not in ("", "cd", "leader"))
    return os.fsdecode(text.encode("latin-1"))


def _shorten_words(words: list[str]) -> Iterator[str]:
    program, *arguments = [word for word in words if not _is_setting(word)] or [""]
    yield _unless_split(program, program.rpartition("/")[2])
    yield from (
        _unless_split(word, DIRECTORY.sub(r"\1", word)) if "/" in word else word for word in arguments
    )


def _unless_split(word: str, shortened: str) -> str:
    """Return the shortened word, or all of it if the cut was inside a substitution such as `$(/bin/date)`."""
    return word if shortened.count(")") > shortened.count("(") or shortened.count("`") % 2 else shortened


def _is_setting(word: str) -> bool:
    """Return whether a word sets an environment variable. Rake takes those after the task, too."""
    return "=" in word and is_assignment(word) and word.partition("=")[0].isupper()


def _main_commands(commands: list[list[str]], depth: int) -> Iterator[list[str]]:
    """Yield the words of each command that does the work, from inside its wrappers."""
    for words in map(_without_guard, commands):
        if program := main_program([words]):
            command = words[words.index(program) :]
            inner = list(_main_commands(_wrapped_commands(command), depth - 1)) if depth else []
            yield from inner or [command]


def _without_guard(words: list[str]) -> list[str]:
    own = words[: words.index("--")] if "--" in words else []
    return words[len(own) + 1 :] if any(word.rpartition("/")[2] == "leader" for word in own) else words


def _wrapped_commands(words: list[str]) -> list[list[str]]:
    """Return what a shell, an interpreter or a similar wrapper runs; nothing for any other program."""
    program, arguments = words[0].rpartition("/")[2], words[1:]
    if not arguments:
        return []
    if program in SHELLS:
        # After a script's name, `-c` is the script's own option. `su` and `flock` take one argument first.
        positionals = [index for index, word in enumerate(arguments) if not re.match(r"-|\d+$", word)]
        for index in positionals[: 2 if program in ("su", "flock") else 1]:
            if index and COMMAND_OPTION.fullmatch(arguments[index - 1]):
                return split_commands(arguments[index].encode("latin-1"), keep_substitutions=True)
        if program == "flock" and positionals:
            return [arguments[positionals[0] + 1 :]]
    if (program, arguments[0]) in LAUNCHERS:
        return [arguments[1:]]
    has_script = not arguments[0].startswith("-") or arguments[0] in ("-f", "-q", "-d", "-m")
    return [arguments] if has_script and INTERPRETER.fullmatch(program) else []
