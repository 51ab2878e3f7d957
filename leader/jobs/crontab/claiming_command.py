"""Rewrite an `is-leader` line that only asks, so that it claims its runs."""

from dataclasses import replace

from leader.jobs.crontab.inventory_lines import inventory_lines
from leader.jobs.crontab.parser import CrontabLine, ParsedCrontab
from leader.jobs.crontab.syntax import CronEntry
from leader.model.inventory import AskReason
from leader.model.schedule import UTC

FIXED_BY_MOVING = (
    AskReason.INDIRECT,
    AskReason.OPTIONS,
    AskReason.NOT_FIRST,
    AskReason.BACKGROUND,
    AskReason.OTHER_COMMAND,
)


def claiming_entry(crontab: ParsedCrontab, line: CrontabLine, reason: str) -> CronEntry | None:
    """Return the line with its guard moved to the start, or None if that does not help or changes its job.

    `sleep 9; leader is-leader && job &` becomes `leader is-leader && { sleep 9; job; }`.
    """
    if reason not in FIXED_BY_MOVING or line.script is None or len(line.calls) != 1:
        return None
    (script, call), entry, tree = line.calls[0], line.entry, line.script.tree
    end = (call.command, *call.arguments)[-1].end
    rest = script.text.text[end:].lstrip()
    # A prefix such as `timeout 5` would then apply to the job. The others may choose the agent or the answer.
    is_special = call.before or {"--for", "--socket"} & call.parsed.values.keys() or "LEADER_" in entry.line
    if is_special or not rest.startswith("&&") or line.stray_percents or line.character_fixes:
        return None
    job_start = script.text.offsets[len(script.text.text) - len(rest[2:].lstrip())]
    last = tree.pipelines[-1]
    job_end = line.script.text.offsets[tree.end - 1] + 1
    before = entry.line[entry.start : script.text.offsets[call.program.start]]
    job = before + entry.line[job_start:job_end]
    if any(pipeline.operator != "&&" for pipeline in tree.pipelines[:-1]):
        job = f"{{ {job}; }}"
    # A comment or the text after a % stays. A final `&` or `;` goes.
    tail = entry.line[line.script.text.offsets[last.start] + 1 if last.operator else job_end :].rstrip()
    election = [] if call.election == "default" else [call.election]
    # The line's own word comes first. It may stand for a wrapper, or be found only after a change of PATH.
    for program in filter(None, (call.program.raw if line.keeps_path else "", crontab.host.program)):
        text = entry.line[: entry.start] + " ".join((program, "is-leader", *election, "&&", job))
        corrected = replace(entry, line=text + tail, end=len(text))
        parsed = crontab.parse_line(corrected)
        if parsed.calls and any(guarded.is_claiming for _, guarded in inventory_lines(crontab, parsed, UTC)):
            return corrected
    return None
