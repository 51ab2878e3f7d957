"""The faults of the product that the accident test finds. Their cases are strict expected failures."""

from dataclasses import dataclass

from tests.virtual.accidents.checker import Rule


class KnownFaultError(Exception):
    """An accident broke only the rules that its known faults explain."""


@dataclass(frozen=True)
class KnownFault:
    """A fault, the rules that it breaks, and the cases in which it does."""

    description: str
    rules: tuple[Rule, ...]
    cases: tuple[str, ...]


KNOWN_FAULTS = [
    KnownFault(
        "the runs of a file that the leader's cron ignores are lost without an alert, and shown as fine",
        (Rule.UNREPORTED, Rule.JOB_SHOWN_FINE),
        (
            "crontab_typo:all:short",
            "crontab_typo:all:long",
            "crontab_mode:all:short",
            "crontab_mode:all:long",
            "crontab_typo:leader+hung_cron:followers:short",
        ),
    ),
    KnownFault(
        "no alert names the jobs that have lost their guard, or says that they failed or were repeated",
        (Rule.UNREPORTED, Rule.OK_WITHOUT_ALERTS),
        (
            "second_shell:all:short",
            "second_shell:all:long",
            "second_shell:leader:short",
            "second_shell:leader:long",
            "second_shell:follower:short",
            "second_shell:follower:long",
            "second_shell:leader+crontab_mode:followers:long",
        ),
    ),
]
