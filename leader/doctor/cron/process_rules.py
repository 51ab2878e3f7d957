"""Rules for jobs whose work is out of the guard's reach: in the background, or behind a remote client."""

import re
from collections.abc import Iterator

from leader.api.job_settings import MAX_RUN
from leader.base.shell_parser import CompoundShellCommand, ShellCommandList, SimpleShellCommand
from leader.doctor.cron.finding import WARNING, CrontabFinding
from leader.doctor.cron.result_rules import HIDDEN_FAILURE
from leader.jobs.crontab.guarded_lines import (
    LeaderCommandArguments,
    ParsedShellLine,
    command_name,
    program_name,
    program_words,
    simple_commands,
)
from leader.jobs.crontab.parser import ParsedCrontab

BACKGROUND_IMPACT = "the run does not wait for it, so it has no alert, retry, time limit or overlap check"
CONTAINER_CLIENTS = {"docker", "docker-compose", "podman", "kubectl", "oc", "lxc", "incus"}
DETACHING_PROGRAMS = {"setsid", "screen", "tmux", "ssh", "docker", "podman"}
DETACHING_CALL = re.compile(
    r"setsid (?:-f|--fork)|screen -d ?-?m|tmux new(?:-session)? -d|ssh -f"
    r"|(?:docker|podman) (?:run|exec)(?: --rm)? (?:-d|--detach)\b"
)
REMOTE_TIMEOUT = re.compile(r"(?:^|[\s/;&|(])timeout\s")


def check_background(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report jobs that start their work in the background, and so always succeed."""
    for line in crontab.guarded:
        for script in (*root.all_scripts() for _, root in line.job_scripts):
            yield from _background_lists(line.entry.number, script)
            yield from _detaching_call(line.entry.number, script)


def _detaching_call(number: int, script: ParsedShellLine) -> Iterator[CrontabFinding]:
    # An earlier command may start a service that the job needs, such as an SSH tunnel.
    last = script.tree.pipelines[-1].parts[-1]
    words = program_words(last, DETACHING_PROGRAMS) if isinstance(last, SimpleShellCommand) else []
    if call := DETACHING_CALL.match(" ".join(map(program_name, words))):
        summary, remedy = f"{call[0]} starts the job in the background", "run it in the foreground"
        yield CrontabFinding(WARNING, "crontab-background", number, summary, BACKGROUND_IMPACT, remedy)


def _background_lists(number: int, script: ParsedShellLine) -> Iterator[CrontabFinding]:
    text = script.text
    waits = [command for command, _ in simple_commands(script.tree) if command_name(command) == "wait"]
    if any(len(command.words) > 1 for command in waits):
        return  # `wait PID` returns that command's exit code
    for commands in _command_lists(script.tree):
        for pipeline in commands.pipelines:
            # The rule for bash syntax reports `&>`, which dash reads as `&`.
            if pipeline.operator != "&" or text.text.startswith("&>", pipeline.start):
                continue
            summary = "& starts a command in the background"
            impact = HIDDEN_FAILURE if waits else BACKGROUND_IMPACT
            if pipeline is script.tree.pipelines[-1]:
                edit = text.replace_range(commands.end, pipeline.start + 1, "")
                yield CrontabFinding(WARNING, "crontab-background", number, summary, impact, edits=(edit,))
            else:
                remedy = "remove the &, or wait for the result: COMMAND & pid=$!; OTHER && wait $pid"
                yield CrontabFinding(WARNING, "crontab-background", number, summary, impact, remedy)


def check_remote_commands(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report time limits that end only the client of a remote command, such as ssh."""
    for line in crontab.guarded:
        for job, root in line.job_scripts:
            # The commands after a pipe are skipped: they end with their input.
            sources = (
                pipeline.parts[0]
                for script in root.all_scripts()
                for commands in _command_lists(script.tree)
                for pipeline in commands.pipelines
            )
            commands = (source for source in sources if isinstance(source, SimpleShellCommand))
            yield from filter(None, (_check_client(line.entry.number, job, command) for command in commands))


def _check_client(
    number: int, job: LeaderCommandArguments, command: SimpleShellCommand
) -> CrontabFinding | None:
    words = program_words(command, {"ssh", *CONTAINER_CLIENTS})
    arguments = [word.text for word in words[1:]]
    if not words or job.error or REMOTE_TIMEOUT.search(" ".join(arguments)):
        return None
    client, before = program_name(words[0]), [program_name(word) for word in command.words[: -len(words)]]
    if client == "ssh":
        # With -tt the remote command gets SIGHUP, and `rsync -e ssh` ends its own remote process.
        if "-tt" in arguments or "rsync" in before:
            return None
        example = "ssh HOST"
    elif "exec" in arguments:
        client = f"{client} exec"
        example = f"{client} …"
    else:
        return None
    limit_ms = MAX_RUN.from_options(job.values)
    if not limit_ms and not ("timeout" in before and job.retry_delays_ms):
        return None
    summary = f"the time limit ends only {client}, not the command that it started"
    impact = "that command keeps running, and a retry or the next run starts another copy beside it"
    # timeout(1) accepts only one unit.
    seconds = f"{max(1, limit_ms * 9 // 10_000)}s" if limit_ms else "DURATION"
    remedy = f"set a shorter limit on the far side: {example} timeout {seconds} COMMAND"
    return CrontabFinding(WARNING, "crontab-remote-limit", number, summary, impact, remedy)


def _command_lists(commands: ShellCommandList) -> Iterator[ShellCommandList]:
    """Yield a command list, and all lists in its compound commands."""
    yield commands
    for pipeline in commands.pipelines:
        for part in pipeline.parts:
            for body in part.lists if isinstance(part, CompoundShellCommand) else ():
                yield from _command_lists(body)


RULES = (check_background, check_remote_commands)
