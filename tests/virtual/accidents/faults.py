"""What is really wrong with the machines, and when. An agent is asked only whether it leads."""

from collections.abc import Iterable
from enum import Enum
from itertools import pairwise
from math import inf

from tests.virtual.accidents.workload import FAILING_HEALTH_CHECK
from tests.virtual.harness.cron import parse_crontab
from tests.virtual.harness.users import UIDS


class Fault(Enum):
    """What can be wrong on a machine. A fault of the whole cluster affects every machine."""

    CRON = "cron is stopped or hung"
    HUNG_CRON = "cron is hung"
    CRONTAB = "cron would not run the file's current lines with their guard"
    NO_CRONTAB = "the file is gone"
    LEADER_WITHOUT_CRONTAB = "the file is gone, and the node leads"
    DRIFT = "the machines' crontabs differ"
    PROGRAM = "a job's program is missing, which another machine has"
    AGENT = "the agent does not respond"
    FREEZE = "the agent is frozen"
    CONFIGURATION = "the configuration file is damaged"
    DISK = "the disk is full"
    MOVED = "the node uses other Redis databases than a candidate that has not moved"
    NAMESAKE = "another machine has the same name"
    ALERT_COMMAND = "the alert command fails"
    SERVER = "a Redis server is out of reach, or has just lost its data"
    NO_SLOTS = "no Redis server accepts another connection"
    NO_MAJORITY = "most Redis servers are out of reach, or have just lost their data"
    INELIGIBLE = "the node is paused, unhealthy or moved, or its agent does not respond"
    NO_CANDIDATE = "no node can lead"
    NO_SPARE = "at most one node can lead, and pauses with an end are not the only cause"


class FaultLog:
    """The faults of a cluster over time. Call `observe` after each change to a machine."""

    def __init__(self, cluster) -> None:
        self._cluster = cluster
        self._observations: list[tuple[int, dict[str, list[Fault]]]] = []

    def observe(self) -> None:
        faults = {machine.name: _find_faults(machine) for machine in self._cluster.machines}
        self._observations.append((self._cluster.wall_ms(), faults))

    def nodes_with(self, fault: Fault | None, since_ms: int = 0, until_ms: float = inf) -> set[str]:
        """Return the nodes that had a fault at any time in a period. An observation holds until the next."""
        return {
            node
            for (began_ms, faults), (ended_ms, _) in pairwise([*self._observations, (inf, {})])
            if began_ms <= until_ms and ended_ms > since_ms
            for node in faults
            if fault in faults[node]
        }

    def nodes_without(self, faults: Iterable[Fault], since_ms: int, until_ms: int) -> set[str]:
        """Return the nodes that had none of these faults at any time in a period."""
        affected = (self.nodes_with(fault, since_ms, until_ms) for fault in faults)
        return {machine.name for machine in self._cluster.machines}.difference(*affected)

    def affects_all(self, fault: Fault, since_ms: int, until_ms: int) -> bool:
        return len(self.nodes_with(fault, since_ms, until_ms)) == len(self._cluster.machines)

    def affects_all_throughout(self, fault: Fault, since_ms: int, until_ms: int) -> bool:
        """Return whether all nodes had a fault at every moment of a period."""
        changes_ms = (at_ms for at_ms, _ in self._observations if since_ms < at_ms <= until_ms)
        return all(self.affects_all(fault, at_ms, at_ms) for at_ms in (since_ms, *changes_ms))

    def interrupts(self, node: str, since_ms: int, until_ms: float) -> bool:
        """Return whether a node may have been unable to record a start or a result in a period."""
        faults = Fault.AGENT, Fault.NO_MAJORITY, Fault.DISK
        return any(node in self.nodes_with(fault, since_ms, until_ms) for fault in faults)


def _find_faults(machine) -> list[Fault]:
    cluster = machine.cluster
    usable = [it for it in cluster.servers if machine.reaches(it) and it.accepts_clients and not it.is_empty]
    able = [it for it in cluster.machines if is_candidate(it) and not it.is_paused]
    has_file = machine.crontab_path().exists()
    conditions = {
        Fault.CRON: not machine.cron.is_running or machine.cron.is_hung,
        Fault.HUNG_CRON: machine.cron.is_hung,
        Fault.CRONTAB: not _is_crontab_intact(machine),
        Fault.NO_CRONTAB: not has_file,
        Fault.LEADER_WITHOUT_CRONTAB: not has_file and machine.is_agent_responsive and machine.leads(),
        Fault.DRIFT: len({repr(it.cron.entries()) for it in cluster.machines}) > 1,
        Fault.PROGRAM: lacks_program(machine),
        Fault.AGENT: not machine.is_agent_responsive,
        Fault.FREEZE: machine.agent.is_running and machine.agent.is_suspended,
        Fault.CONFIGURATION: machine.config.read_text() != machine.settings.text(machine.name),
        Fault.DISK: machine.is_disk_full,
        Fault.MOVED: _has_moved_away(machine),
        Fault.NAMESAKE: machine.namesake is not None,
        Fault.ALERT_COMMAND: cluster.alerts.refuses(machine),
        Fault.SERVER: len(usable) < len(cluster.servers),
        Fault.NO_SLOTS: not any(it.accepts_clients for it in cluster.servers),
        Fault.NO_MAJORITY: 2 * len(usable) <= len(cluster.servers),
        Fault.INELIGIBLE: machine not in able,
        Fault.NO_CANDIDATE: not able,
        Fault.NO_SPARE: len(able) < 2 and not all(map(is_candidate, cluster.machines)),
    }
    return [fault for fault, is_present in conditions.items() if is_present]


def is_candidate(machine) -> bool:
    """Return whether a machine can lead, now or when its pause ends by itself."""
    return _is_eligible(machine) and not _has_moved_away(machine)


def lacks_program(machine) -> bool:
    """Return whether a machine lacks a program that a running agent can see on another."""
    others = (it for it in machine.cluster.machines if it.is_agent_responsive)
    return any(machine.missing_files - it.missing_files for it in others)


def _has_moved_away(machine) -> bool:
    original = machine.cluster.settings.urls
    stayers = (it for it in machine.cluster.machines if it.settings.urls == original)
    return machine.settings.urls != original and any(map(_is_eligible, stayers))


def _is_eligible(machine) -> bool:
    needs_resume = machine.is_paused and not machine.pause_duration
    is_unhealthy = FAILING_HEALTH_CHECK in machine.settings.more
    return machine.is_agent_responsive and not needs_resume and not is_unhealthy


def _is_crontab_intact(machine) -> bool:
    """Return whether cron accepts the file, has its current version, and runs each line with a guard."""
    entries, path = machine.cron.entries(), machine.crontab_path()
    if not entries or entries != parse_crontab(path.read_text(), path.name if path.name in UIDS else ""):
        return False
    return all("is-leader" in it.command or "leader-once" in it.variables["SHELL"] for it in entries)
