"""Rules for `is-leader` lines that only ask who leads, and so have less protection than those that claim.

`leader is-leader && job` claims its run: it records it in Redis, so that no other node repeats it. In a line
such as `sleep 9; leader is-leader && job`, the call only asks. `rule.py` explains the other terms.
"""

import contextlib
import re
from itertools import islice
from pathlib import Path

from leader.base.files import read_limited
from leader.doctor import (
    INFO,
    DoctorFinding,
    Findings,
)
from leader.doctor.cron.rule import (
    Scope,
    rule,
)
from leader.jobs.crontab.claiming_command import claiming_entry
from leader.jobs.crontab.claiming_lines import resolve_claims
from leader.jobs.crontab.command_lookup import MAX_SCRIPT_BYTES
from leader.jobs.crontab.guarded_lines import SHELLS, local_commands, program_name, started_programs
from leader.jobs.crontab.inventory_lines import UnresolvableCronLineError, inventory_lines
from leader.jobs.crontab.parser import CrontabLine, ParsedCrontab
from leader.model.inventory import AskReason
from leader.model.schedule import UTC
from leader.problems.asking_lines import ASKING_IMPACT, ask_advice

CODE = "crontab-only-asks"
SCRIPT_GUARD = re.compile(
    rb"^[^#\n]*?leader[\"}]* is-leader(?: ([A-Za-z][\w.-]*))?", re.MULTILINE | re.IGNORECASE
)
"""Finds `leader is-leader` or `"${LEADER}" is-leader` outside a comment. Its group is the election."""


@rule(Scope.FILE, is_advisory=True)
def check_asking_lines(crontab: ParsedCrontab) -> Findings:
    """Report scheduled lines that only ask, unless they use the answer for more than a guard.

    Finding `crontab-only-asks`: An `is-leader` line only asks who leads, and does not record its runs. A
    failover can lose or repeat a run without an alert; if the job tolerates that, there is nothing to do.
    """
    lines = {line.number: line for line in crontab.guarded}
    entries = []
    for line in lines.values():
        # Skip a line that the agent could not list either, such as `leader is-leader $ELECTION`.
        with contextlib.suppress(UnresolvableCronLineError, ValueError):
            # One guard is enough for a finding, and analyzing each of a long line's would take minutes.
            entries += [guarded for _, guarded in islice(inventory_lines(crontab, line, UTC), 1)]
    # The lines are resolved together, because two with the same text keep each other from claiming.
    for guarded in resolve_claims(entries):
        line, advice = lines[guarded.number], ask_advice(guarded.ask_reason)
        # `leader once` claims by itself, and an incomplete guard is a critical finding with its own remedy.
        # An `@reboot` line has no schedule, and so no scheduled run to claim.
        is_covered = line.once_jobs or line.incomplete_guards or line.entry.schedule is None
        if is_covered or guarded.ask_reason in ("", AskReason.USES_ANSWER):  # "" means that it claims
            continue
        corrected = claiming_entry(crontab, line, guarded.ask_reason)
        remedy = f"write line {guarded.number} as: {corrected.line}" if corrected else advice.remedy
        summary = f"this line only asks who leads, because {advice.cause}"
        yield DoctorFinding(INFO, CODE, summary, ASKING_IMPACT, remedy, number=guarded.number)


@rule(Scope.LINES, is_advisory=True)
def check_guards_in_scripts(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report scheduled lines without a guard whose script calls `leader is-leader`.

    The remedy quotes a single command. Several, as in `a; b`, need braces, or the guard would cover only a.
    """
    if line.entry.schedule and (guard := find_script_guard(line)):
        entry, leader = line.entry, crontab.host.program or "leader"
        is_compound = line.script and any(each.operator for each in line.script.tree.pipelines)
        job = "{ COMMANDS; }" if is_compound else entry.line[entry.start :]
        summary = "this line only asks who leads, because its guard is inside a script"
        remedy = (
            "if the script does nothing on followers, guard the line as well: "
            f"{entry.line[: entry.start]}{leader} {guard} && {job}"
        )
        yield DoctorFinding(INFO, CODE, summary, ASKING_IMPACT, remedy)


def find_script_guard(line: CrontabLine) -> str:
    """Return `is-leader [ELECTION]` if a line without a guard runs a script with that call, or else ""."""
    for command in local_commands(line.script) if line.script and not line.is_guarded else ():
        for program in list(started_programs(command))[-1:]:  # /srv/job.sh in `nice -n 5 /srv/job.sh`
            # A shell's last argument is taken for its script, as in `bash -e /srv/job.sh`.
            path = Path((command.words[-1] if program_name(program) in SHELLS else program).text)
            with contextlib.suppress(OSError, ValueError):  # unreadable, too large, or not a valid path
                # A relative path depends on the job's directory, and reading a pipe or a device could block.
                text = read_limited(path, MAX_SCRIPT_BYTES) if path.is_absolute() and path.is_file() else b""
                # In `/usr/bin/leader status`, the program is leader itself, and not a job's script.
                if path.name != "leader" and (match := SCRIPT_GUARD.search(text)):
                    return f"is-leader {(match[1] or b'').decode()}".rstrip()
    return ""
