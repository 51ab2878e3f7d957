"""`leader doctor`: diagnose this node, its Redis servers and the other nodes.

Findings are grouped and sorted by severity, each with its code, impact and fix. leader-doctor(1) lists all
codes.
"""

import asyncio
import math
import os
import sys
from collections.abc import Iterable, Sequence
from dataclasses import asdict
from typing import Annotated

import typer

from leader import __version__
from leader.cli.config import seen_by_service
from leader.cli.control import SocketOption, client, duration
from leader.cli.crontabs import examine as examine_crontabs
from leader.cli.host_facts import ask, gather, peer_of
from leader.cli.output import show, show_json
from leader.clock import MILLISECOND_NS, wall_ms
from leader.config.keys import VARIABLES
from leader.config.load import configuration_path, load
from leader.config.model import Config, WatchdogMode
from leader.config.rules import reader
from leader.cron.host import own_crontabs
from leader.doctor import Finding, Severity, instances, needs_somebody, nodes, this_node
from leader.errors import ConfigurationError, UsageError
from leader.instances.error_replies import Kind
from leader.instances.factory import make_examiners
from leader.instances.node_entry import decode
from leader.instances.probe import WATCHED_LEASES, Examined
from leader.paths import choose_client_socket, is_there
from leader.protocol.calls import Registration
from leader.tui.formatting import cell
from leader.tui.table import Cell, Part

GROUPS = {
    "configuration": "Configuration",
    "instance": "Redis servers",
    "node": "Nodes",
    "agent": "Agent of this node",
    "host": "This machine",
}
"""Headings by the first word of a finding's code, in display order; other codes concern crontabs."""
CRONTABS = "Crontabs"
ORDER = (Severity.CRITICAL, Severity.WARNING, Severity.INFO)
NUMBERED = {
    Severity.CRITICAL: ("critical", "critical"),
    Severity.WARNING: ("warning", "warnings"),
    Severity.INFO: ("note", "notes"),
}
STYLES = {Severity.CRITICAL: "red", Severity.WARNING: "yellow", Severity.INFO: "dim"}


def report(found: Sequence[Finding], checked: Iterable[str]) -> list[Part]:
    """Format the findings and the list of checks for the terminal."""
    parts: list[Part] = []
    for group in (*GROUPS.values(), CRONTABS):
        members = [finding for finding in found if group_of(finding) == group]
        if members:
            parts += [Cell(group, "bold"), *_told(members), Cell("")]
    return [*parts, *_verdict(found, list(checked))]


def group_of(finding: Finding) -> str:
    """Return the heading under which a finding is shown."""
    return GROUPS.get(finding.code.partition("-")[0], CRONTABS)


def _told(findings: Iterable[Finding]) -> Iterable[Part]:
    for finding in sorted(findings, key=lambda finding: ORDER.index(finding.severity)):
        yield cell(f"  {finding.severity.upper()} {finding.code}: {finding.what}", STYLES[finding.severity])
        yield cell(f"      why: {finding.why}")
        yield cell(f"      do:  {finding.remedy}")


def _verdict(found: Sequence[Finding], checked: list[str]) -> Iterable[Part]:
    counts = [(sum(finding.severity is severity for finding in found), severity) for severity in ORDER]
    told = ", ".join(f"{count} {NUMBERED[severity][count > 1]}" for count, severity in counts if count)
    wrong = any(severity is not Severity.INFO for count, severity in counts if count)
    head = "Found: " + told if wrong else "Nothing is wrong" + (f" ({told})" if told else "")
    yield cell(f"{head}. Checked: {'; '.join(checked)}.", "bold" if wrong else "green")


AsJson = Annotated[bool, typer.Option("--json", help="Print the findings as JSON.")]
ConfigOption = Annotated[str, typer.Option("--config", "-c", help="The configuration file.", metavar="FILE")]
CrontabOption = Annotated[
    list[str],
    typer.Option("--crontab", help="Check this crontab instead; - is standard input.", metavar="FILE…"),
]
More = Annotated[
    list[str], typer.Argument(help="More crontabs, after --crontab.", metavar="FILE…", show_default=False)
]
Patience = Annotated[str, typer.Option("--timeout", help="The timeout for each request.", metavar="D")]


def doctor(
    crontabs: CrontabOption = [],  # noqa: B006  what typer takes as "none"
    more_crontabs: More = [],  # noqa: B006
    config: ConfigOption = "",
    socket: SocketOption = "",
    as_json: AsJson = False,
    timeout: Patience = "2s",
) -> None:
    """Check the Redis servers, the other nodes, this machine, its agent (if one runs) and its crontabs.

    `--crontab` checks other crontabs instead, also on a machine without a configuration.

    It changes nothing, and takes a little longer than a third of the lease. It exits 0 if nothing is wrong, 1
    if something is, and 78 if the configuration is invalid.
    """
    if more_crontabs and not crontabs:
        raise UsageError(f"{more_crontabs[0]} is not expected: put --crontab before crontab files")
    timeout_ms = duration("--timeout", timeout) or 1
    paths = (*crontabs, *more_crontabs) or own_crontabs()
    checked = [f"crontab {path}" for path in paths]
    if crontabs and not is_node(config, socket):
        found = examine_crontabs(paths, None, socket)
        tell(found, checked, as_json=as_json)
        raise typer.Exit(int(needs_somebody(found)))
    loaded, found = configuration(config)
    if loaded is not None and sys.stderr.isatty():
        seconds = math.ceil(loaded.quorum.held_lease_ms * WATCHED_LEASES / 1000)
        print(f"Watching the Redis servers and the other nodes for {seconds} s …", file=sys.stderr)
    found += examine_crontabs(paths, loaded, socket)
    checked = ["the agent", "this machine", *checked]
    if loaded is not None:
        findings, around = asyncio.run(surroundings(loaded, timeout_ms))
        found += findings
        checked = [*around, *checked]
    found += here(loaded, socket, timeout)
    tell(found, checked, as_json=as_json)
    raise typer.Exit(ConfigurationError.exit_code if loaded is None else int(needs_somebody(found)))


def is_node(config: str, socket: str) -> bool:
    """Return whether this machine has a configuration or an agent to check crontabs against."""
    has_file = bool(config) or is_there(configuration_path(None, os.environ))
    has_variables = any(os.environ.get(name) for name in ("LEADER_CONFIG", *VARIABLES))
    return has_file or has_variables or peer_of(choose_client_socket(os.environ, socket)) != (0, 0)


def tell(found: Sequence[Finding], checked: Sequence[str], *, as_json: bool) -> None:
    """Print the findings."""
    if as_json:
        show_json({"findings": [asdict(finding) for finding in found], "checked": checked})
    else:
        show(*report(found, checked))


def configuration(path: str) -> tuple[Config | None, list[Finding]]:
    """Load the configuration (None if invalid) and return it with its errors and warnings."""
    is_root = os.geteuid() == 0
    with seen_by_service(path or None):
        try:
            loaded = load(path or None)
        except ConfigurationError as error:
            return None, [_broken(problem, is_root=is_root) for problem in error.problems]
    return loaded, [*map(_warning, loaded.warnings), *map(_note, loaded.notes)]


def _broken(problem: str, *, is_root: bool) -> Finding:
    why = f"no agent of {reader()} starts with it, and the Redis servers cannot be checked"
    remedy = "correct it: leader config check"
    if not is_root:
        remedy += "; if only root or the agent's user may read a file, run this as one of them"
    return Finding(Severity.CRITICAL, "configuration-broken", problem, why, remedy)


def _warning(warning: str) -> Finding:
    what, _, remedy = warning.partition("; ")
    why = "anyone with the password or key has this agent's access to the Redis servers"
    return Finding(Severity.WARNING, "configuration-exposed", what, why, remedy)


def _note(note: str) -> Finding:
    why = "it is allowed, but rarely intended"
    return Finding(Severity.INFO, "configuration-note", note, why, "change it, unless it is intended")


async def surroundings(config: Config, timeout_ms: int) -> tuple[list[Finding], list[str]]:
    """Check the Redis servers and the other nodes; return the findings and a summary of the checks."""
    examiners = make_examiners(config)
    found = await asyncio.gather(*(one.examine(timeout_ms * MILLISECOND_NS) for one in examiners))
    around = neighbours(config, found)
    is_misspelt = bool(nodes.misspelt(around))
    quorum = instances.ExaminedQuorum(found, config.configuration(), config.quorum.voters(), is_misspelt)
    others = [node for node in around.latest() if node != config.node.name]
    checked = [
        f"{len(found)} Redis servers ({instances.speed(quorum)})",
        f"other nodes: {', '.join(others) or 'none'}",
    ]
    return [*instances.examine(quorum, wall_ms()), *nodes.examine(around)], checked


def neighbours(config: Config, found: Sequence[Examined]) -> nodes.ClusterFacts:
    """Collect facts about the other nodes from the Redis servers' registries."""
    addresses = {instance.name: instance.known_as for instance in config.quorum.all_instances}
    return nodes.ClusterFacts(
        node=config.node.name,
        version=__version__,
        lease_ms=config.quorum.held_lease_ms,
        generation=config.quorum.generation,
        elections=tuple(config.elections),
        processes={addresses[one.name]: one.process for one in found},
        glances=[[_sights(glance) for glance in one.glances] for one in found],
        cluster=config.cluster,
        other_clusters={name for one in found for name in one.other_clusters},
        unresolved=[
            addresses[one.name] for one in found if one.problem and one.problem.kind is Kind.NAME_NOT_FOUND
        ],
    )


def _sights(glance: Iterable[Registration]) -> list[nodes.NodeSight]:
    read = ((decode(one.node, one.text), one.age_ms) for one in glance)
    return [nodes.NodeSight(entry, age_ms) for entry, age_ms in read if entry]


def here(config: Config | None, socket: str, timeout: str) -> list[Finding]:
    """Check this node's agent and this machine."""
    facts = ask(client(socket, timeout))
    guarded = config is not None and config.watchdog.mode is not WatchdogMode.OFF
    watchdog = config.watchdog.device if config is not None and guarded else ""
    machine = gather(os.fspath(facts.socket), facts.pid, watchdog)
    return [*this_node.examine_agent(facts, __version__, config), *this_node.examine_machine(machine)]
