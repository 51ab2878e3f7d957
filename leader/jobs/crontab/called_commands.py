"""Find the files in which cron looks for a line's guard, so that the agent can watch them."""

from collections.abc import Iterator

from leader.jobs.crontab.file_access import CalledCommand
from leader.jobs.crontab.guarded_lines import GUARDS, USER_CHANGERS, program_name
from leader.jobs.crontab.parser import CHANGES_PATH, CrontabLine, ParsedCrontab
from leader.jobs.crontab.user_lookup import user_credentials


def direct_guards(line: CrontabLine) -> Iterator[tuple[str, str]]:
    """Yield each guard's program and the text before it, if the line calls it here and as its own user."""
    if line.job:
        yield line.entry.settings["SHELL"], ""
    for script, call in line.calls:
        changes_user = any(program_name(word) in USER_CHANGERS for word in call.before)
        if script is line.script and call.name in GUARDS and call.is_executed and not changes_user:
            yield call.program.text, script.text.text[: call.program.start]


def called_commands(crontab: ParsedCrontab, line: CrontabLine) -> Iterator[CalledCommand]:
    """Yield the line's guards whose location is certain."""
    directories = crontab.path(line.entry).split(":")
    for program, before in direct_guards(line):
        paths = (program,) if "/" in program else tuple(f"{each}/{program}" for each in directories)
        is_literal = all(path.startswith("/") and path.isprintable() for path in paths)
        if is_literal and ("/" in program or not CHANGES_PATH.search(before)):
            yield CalledCommand(paths, user_credentials(line.entry.user or crontab.owner))
