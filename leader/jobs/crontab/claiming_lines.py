"""Decide which `is-leader` lines claim their runs, and which only ask."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import combinations, dropwhile

from leader.base.shell_parser import CompoundShellCommand, ShellCommandList, SimpleShellCommand
from leader.jobs.crontab.guard_coverage import FILTERS, HARMLESS, executed_commands
from leader.jobs.crontab.guarded_lines import (
    ParsedLeaderCommand,
    ParsedShellLine,
    command_name,
    program_name,
    simple_commands,
    started_programs,
)
from leader.model.inventory import CronGuardCommand, GuardedCrontabLine
from leader.model.runs import JobKey

PREPARATIONS = {"", "cd", "export", "set", "umask", "ulimit", ".", "source"}
REPLACING_WRAPPERS = {"command", "env", "ionice", "nice"}
"""These become `leader`, so the line's shell is still its parent."""


def gates_whole_line(script: ParsedShellLine, call: ParsedLeaderCommand) -> bool:
    """Return whether the line's own shell always makes `call` at once, and a follower does nothing else."""
    commands = [command for command, _ in simple_commands(script.tree)]
    index = next((index for index, each in enumerate(commands) if script.calls.get(id(each)) is call), None)
    if index is None or any(word.text.startswith("-") or word.is_expanded for word in call.arguments):
        return False
    wrappers = {program_name(word) for word in started_programs(commands[index])} - {"leader"}
    on_follower = executed_commands(script, is_leader=False)
    later = commands[index + 1 :]
    return (
        wrappers <= REPLACING_WRAPPERS
        and all(command_name(each) in PREPARATIONS for each in commands[:index])
        and all(command_name(each) in {*HARMLESS, *FILTERS} for each in later if id(each) in on_follower)
        and any(id(each) not in on_follower for each in later)
        and not _is_detached_or_repeated(script.tree, commands[index])
    )


def _is_detached_or_repeated(commands: ShellCommandList, guard: SimpleShellCommand) -> bool:
    """Return whether a `&` detaches the guard from the line's shell, or a loop or a `case` encloses it."""
    pipelines = dropwhile(
        lambda each: not any(c is guard for c, _ in simple_commands(ShellCommandList([each]))),
        commands.pipelines,
    )
    if not (rest := list(pipelines)):
        return False
    operator = next((each.operator for each in rest if each.operator not in ("&&", "||")), "")
    return operator == "&" or any(
        part.kind not in ("(", "{", "if") or any(_is_detached_or_repeated(body, guard) for body in part.lists)
        for part in rest[0].parts
        if isinstance(part, CompoundShellCommand)
    )


def without_ambiguous_claims(lines: Sequence[GuardedCrontabLine]) -> list[GuardedCrontabLine]:
    """Make lines with the same text only ask, if a claim could take two of their runs for one."""
    by_job: dict[JobKey, list[GuardedCrontabLine]] = {}
    for line in lines:
        # Any user can write `leader once NAME`, which the agent refuses. That must not affect root's line.
        if line.is_protected or line.guard == CronGuardCommand.IS_LEADER:
            by_job.setdefault(line.job_key, []).append(line)
    ambiguous = {key for key, same in by_job.items() if any(map(_is_ambiguous, combinations(same, 2)))}
    return [replace(line, is_claiming=False) if line.job_key in ambiguous else line for line in lines]


def _is_ambiguous(pair: tuple[GuardedCrontabLine, GuardedCrontabLine]) -> bool:
    one, other = pair
    may_coincide = one.schedule.minutes & other.schedule.minutes and one.schedule.hours & other.schedule.hours
    return bool(may_coincide) or one.zone != other.zone or not (one.is_claiming and other.is_claiming)
