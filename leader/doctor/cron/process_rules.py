"""Rules for jobs whose work is out of the guard's reach: in the background, or behind a remote client.

`rule.py` explains the terms, such as `line.job`, `script.calls` and `edits`.
"""

import re
from collections.abc import Iterator

from leader.api.job_settings import MAX_RUN
from leader.base.shell_parser import CompoundShellCommand, ShellCommandList, ShellPipeline, SimpleShellCommand
from leader.doctor import (
    WARNING,
    DoctorFinding,
    Findings,
)
from leader.doctor.cron.result_rules import HIDDEN_FAILURE, recorded_scripts
from leader.doctor.cron.rule import (
    Scope,
    rule,
)
from leader.jobs.crontab.guarded_lines import (
    LeaderCommandArguments,
    ParsedShellLine,
    command_name,
    program_name,
    program_words,
    simple_commands,
)
from leader.jobs.crontab.parser import CrontabLine, ParsedCrontab

BACKGROUND_IMPACT = "the run does not wait for it, so it has no alert, retry, time limit or overlap check"
CONTAINER_CLIENTS = {"docker", "docker-compose", "podman", "kubectl", "oc", "lxc", "incus"}
DETACHING_PROGRAMS = {"setsid", "screen", "tmux", "ssh", "docker", "podman"}
DETACHING_CALL = re.compile(
    r"setsid (?:-f|--fork)|screen -d ?-?m|tmux new(?:-session)? -d|ssh -f"
    r"|(?:docker|podman) (?:run|exec)(?: --rm)? (?:-d|--detach)\b"
)
REMOTE_TIMEOUT = re.compile(r"(?:^|[\s/;&|(])timeout\s")


@rule(Scope.GUARDED, is_advisory=True)
def check_background(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report jobs that start their work in the background, and so always succeed.

    Finding `crontab-background`: The job starts its work in the background, as with `&` or `docker run -d`,
    so a failure of that work raises no alert.
    """
    for _, script in recorded_scripts(line):
        yield from _check_ampersands(script)
        # An earlier command may start a service that the job needs, such as an SSH tunnel.
        last = script.tree.pipelines[-1].parts[-1]
        words = program_words(last, DETACHING_PROGRAMS) if isinstance(last, SimpleShellCommand) else []
        if call := DETACHING_CALL.match(" ".join(map(program_name, words))):
            summary, remedy = f"{call[0]} starts the job in the background", "run it in the foreground"
            yield DoctorFinding(WARNING, "crontab-background", summary, BACKGROUND_IMPACT, remedy)


def _check_ampersands(script: ParsedShellLine) -> Findings:
    """Report each `&`. A bare `wait` makes the run last long enough, but always returns 0."""
    text, tree = script.text, script.tree
    waits = [command for command, _ in simple_commands(tree) if command_name(command) == "wait"]
    if any(len(command.words) > 1 for command in waits):
        return  # `wait PID` returns that command's exit code
    summary, impact = "& starts a command in the background", HIDDEN_FAILURE if waits else BACKGROUND_IMPACT
    for pipeline in _all_pipelines(tree):
        # The rule for bash syntax reports `&>`, which dash reads as `&`. `start` is the operator's offset.
        if pipeline.operator != "&" or text.text.startswith("&>", pipeline.start):
            continue
        if pipeline is tree.pipelines[-1]:  # a final `&` can simply be deleted
            edit = text.replace_range(tree.end, pipeline.start + 1, "")
            yield DoctorFinding(WARNING, "crontab-background", summary, impact, edits=(edit,))
        else:
            remedy = "remove the &, or wait for the result: COMMAND & pid=$!; OTHER && wait $pid"
            yield DoctorFinding(WARNING, "crontab-background", summary, impact, remedy)


@rule(Scope.GUARDED, is_advisory=True)
def check_remote_commands(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report time limits that end only the client of a remote command, such as ssh.

    Finding `crontab-remote-limit`: The job's time limit ends only a client such as `ssh` or `docker exec`.
    The remote command keeps running, and can overlap with the next run.
    """
    for job, script in recorded_scripts(line):
        for pipeline in _all_pipelines(script.tree):
            # The commands after a pipe are skipped: they end with their input.
            if isinstance(source := pipeline.parts[0], SimpleShellCommand) and not job.error:
                yield from _check_remote_client(job, source)


def _check_remote_client(job: LeaderCommandArguments, command: SimpleShellCommand) -> Findings:
    """Report `ssh db backup` or `docker exec db backup` under a local limit, but without `timeout` there."""
    words = program_words(command, {"ssh", *CONTAINER_CLIENTS})
    arguments = [word.text for word in words[1:]]
    if not words or REMOTE_TIMEOUT.search(" ".join(arguments)):
        return
    # `words` starts at the client, so `before` has its wrappers, such as `timeout 1h`.
    client, before = program_name(words[0]), [program_name(word) for word in command.words[: -len(words)]]
    if client == "ssh":
        # With -tt the remote command gets SIGHUP, and `rsync -e ssh` ends its own remote process.
        survives, example = "-tt" not in arguments and "rsync" not in before, "ssh HOST"
    else:
        # A command that `docker exec` starts outlives that client. Other subcommands are not reported.
        survives, client, example = "exec" in arguments, f"{client} exec", f"{client} exec …"
    # `timeout 1h ssh …` is the author's own choice, unless a retry then starts a second copy.
    limit_ms = MAX_RUN.from_options(job.values)  # 0 without LEADER_MAX_RUN
    if not survives or not (limit_ms or ("timeout" in before and job.retry_delays_ms)):
        return
    summary = f"the time limit ends only {client}, not the command that it started"
    impact = "that command keeps running, and a retry or the next run starts another copy beside it"
    # 90% of the local limit, so that the remote one ends first. In seconds: timeout(1) accepts only one unit.
    seconds = f"{max(1, limit_ms * 9 // 10_000)}s" if limit_ms else "DURATION"
    remedy = f"set a shorter limit on the far side: {example} timeout {seconds} COMMAND"
    yield DoctorFinding(WARNING, "crontab-remote-limit", summary, impact, remedy)


def _all_pipelines(commands: ShellCommandList) -> Iterator[ShellPipeline]:
    """Yield the pipelines of a command list, and then those in its compound commands."""
    yield from commands.pipelines
    for part in (*pipeline.parts for pipeline in commands.pipelines):
        for body in part.lists if isinstance(part, CompoundShellCommand) else ():
            yield from _all_pipelines(body)
