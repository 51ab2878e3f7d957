"""The one-line output of `leader health` for monitoring systems, as a pure function of the read model.

It follows the Monitoring Plugins convention: OK, WARNING, CRITICAL and UNKNOWN are 0 to 3, and `|` is
followed by `label=value[unit];warn;crit;min;max`. A standby node that leads nothing is healthy.

Source: Monitoring Plugins Development Guidelines, "Plugin Output" and "Performance data".
"""

from collections.abc import Iterable
from dataclasses import replace

from leader.base.sanitize import printable
from leader.base.snapshot import ClusterStatusView
from leader.display.verdict import verdict_sentences
from leader.problems.verdict import NagiosCheckSeverity, Verdict


def evaluate_health(verdict: Verdict, *, is_terminal: bool = False) -> tuple[NagiosCheckSeverity, str]:
    """Return the overall severity and the line to print for the monitoring system."""
    # A check must give a result. If it has waited in vain, it reports what the agent knows so far.
    verdict = replace(verdict, is_pending=False)
    summary = "; ".join(
        filter(None, (*verdict_sentences(verdict, is_terminal=is_terminal), verdict.reminders))
    )
    return verdict.severity, format_plugin_output(verdict.severity, summary, _performance_data(verdict.view))


def format_plugin_output(severity: NagiosCheckSeverity, summary: str, performance: Iterable[str] = ()) -> str:
    """Format a health check result as one line of Nagios plugin output.

    Any `|` in `summary` becomes `/`, because Nagios reads the text after `|` as performance data.
    """
    text = f"LEADER {severity.name} - {printable(summary).replace('|', '/')}"
    return " ".join([text, "|", *performance]) if performance else text


def _performance_data(agent: ClusterStatusView) -> list[str]:
    total = len(agent.instances)
    voting = sum(instance.votes for instance in agent.instances)
    trips = [instance.round_trip_ms for instance in agent.instances if instance.round_trip_ms is not None]
    led = [election for election in agent.elections if election.remaining_ms]
    values = [
        f"instances={voting};{total}:;{agent.majority}:;0;{total}",
        f"leaderless={sum(not e.leader for e in agent.elections)};;0;0;{len(agent.elections)}",
        f"led={len(led)};;;0;{len(agent.elections)}",
        f"nodes={len(agent.nodes)};;;0",
    ]
    if led:
        values.append(
            f"lease_remaining={min(e.remaining_ms for e in led) / 1000:.3f}s;;;0;{agent.lease_ms / 1000:g}"
        )
    if trips:
        values.append(f"round_trip={max(trips) / 1000:.6f}s;;;0")
    return values
