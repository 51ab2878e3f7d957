"""Say why an `is-leader` line only asks who leads, and how to make it claim its runs."""

from typing import NamedTuple

from leader.model.inventory import AskReason

ASKING_IMPACT = "a failure near its due time can lose or repeat a run, and nothing reports that"
PLAIN_LINE = "leader is-leader && JOB"


class AskAdvice(NamedTuple):
    """The cause, and a change with which the line would claim. Neither quotes a crontab."""

    cause: str
    remedy: str


ADVICE: dict[str, AskAdvice] = {
    AskReason.USES_ANSWER: AskAdvice(
        "it does more than skip a job on followers", "if that is not intended: leader is-leader && { A; B; }"
    ),
    AskReason.LOOP: AskAdvice("its call is in a loop", f"call it once, at the start: {PLAIN_LINE}"),
    AskReason.SEVERAL_CALLS: AskAdvice("it has several calls", f"keep only the first: {PLAIN_LINE}"),
    AskReason.INDIRECT: AskAdvice(
        "another program makes its call", "put the guard first: leader is-leader && PROGRAM JOB"
    ),
    AskReason.OPTIONS: AskAdvice("its call has an option", f"leave out the options: {PLAIN_LINE}"),
    AskReason.NOT_FIRST: AskAdvice(
        "a command comes before its call", "put the guard first: leader is-leader && { A; JOB; }"
    ),
    AskReason.BACKGROUND: AskAdvice("it runs in the background", f"leave out the &: {PLAIN_LINE}"),
    AskReason.SCHEDULE: AskAdvice(
        "it has no fixed times", f"use a fixed schedule without a delay: 0 3 * * * {PLAIN_LINE}"
    ),
    AskReason.SCHEDULER: AskAdvice(
        "its scheduler is not Debian's cron, cronie or BusyBox", "use: leader once NAME -- JOB"
    ),
    AskReason.OTHER_COMMAND: AskAdvice(
        "its leader command is a wrapper script or another installation's",
        f"call the agent's own command, or a link to it: /PATH/{PLAIN_LINE}",
    ),
    AskReason.SAME_TEXT: AskAdvice(
        "another line has the same command",
        f"delete the copy, or give each a name of its own: LEADER_JOB=NAME {PLAIN_LINE}",
    ),
    AskReason.MALFORMED_SETTING: AskAdvice("a setting above it is malformed", "correct it: leader doctor"),
}
OTHER_VERSION = AskAdvice("its node has another version of leader", "finish the upgrade")


def ask_advice(reason: str) -> AskAdvice:
    """Return the advice for a reason. A newer agent may report one that is unknown here."""
    return ADVICE.get(reason, OTHER_VERSION)
