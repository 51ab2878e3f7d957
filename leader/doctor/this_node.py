"""Rules for this node's agent and the machine that it runs on.

The facts are collected by `leader/cli/host_facts.py`, so that tests can supply any fault.
"""

from collections.abc import Iterable, Iterator

from leader.base.capacity import MAX_JOBS
from leader.base.durations import format_duration
from leader.base.immutable import immutable
from leader.base.sentence import Sentence, join
from leader.base.snapshot import WAITING_FOR_LEASE, ClusterStatusView, LeadershipHistoryView, NodeView
from leader.config.model import Config
from leader.doctor import (
    CRITICAL,
    INFO,
    WARNING,
    DoctorFinding,
    Findings,
    ProblemKey,
)
from leader.errors import AgentUnreachable
from leader.problems.kinds import ProblemKind
from leader.problems.remedies import FITNESS_REMEDY, INCIDENT_REMEDY, JOB_LIMIT_REMEDY

RECENT_MS = 60 * 60 * 1000
_RELOAD = "reload the agent (systemctl reload leader, or SIGHUP), or restart it"


@immutable
class AgentDiagnosticData:
    """The agent's process and status, or the reason why it did not respond."""

    error: AgentUnreachable | None = None
    pid: int = 0
    uid: int = 0
    view: ClusterStatusView | None = None
    history: LeadershipHistoryView | None = None


def check_agent(facts: AgentDiagnosticData, version: str, config: Config | None) -> list[DoctorFinding]:
    """Return the findings about the local agent's status.

    The agent is also compared with the installed package `version` and, if given, with `config`.
    """
    if facts.error:
        return [_absent(facts.error)]
    view = facts.view
    assert view is not None
    findings = [*_version(view, version), *_leaderless_elections(view), *_jobs(view), *_ineligibility(view)]
    findings += _incidents(facts.history)
    return findings if config is None else [*findings, *_configuration(facts, view, config)]


def _absent(error: AgentUnreachable) -> DoctorFinding:
    """Report that the agent does not respond.

    Finding `agent-absent`: No agent answers on this node, so it cannot lead or start guarded jobs. The other
    nodes can still run them.
    """
    advice = error.advice or "start it: systemctl start leader, or `leader agent`"
    return DoctorFinding(
        WARNING,
        "agent-absent",
        f"no agent answers on this node: {error.fault}",
        "without one this node does not lead, and `leader is-leader` exits 3: guarded jobs do not run",
        f"{advice}; if it has ended, its log says why",
    )


def _version(view: ClusterStatusView, version: str) -> Findings:
    """Compare the running agent with the installed package.

    Finding `agent-version`: The agent was not reloaded after an upgrade, so it still runs the previous
    version, without the fixes of the installed one.
    """
    if view.version != version:
        yield DoctorFinding(
            WARNING,
            "agent-version",
            f"the agent runs leader {view.version}, and {version} is installed",
            "it was not reloaded after the upgrade",
            "reload it: systemctl reload leader, or SIGHUP (it keeps leading)",
        )


def _configuration(facts: AgentDiagnosticData, view: ClusterStatusView, config: Config) -> Findings:
    """Report differences between the running agent's settings and the configuration file.

    Finding `agent-configuration`: The running agent was not reloaded after the configuration file changed, or
    it reads another file. The settings in the file are not in effect.
    """
    if differences := join("; ", _differences(view, config)):
        yield DoctorFinding(
            WARNING,
            "agent-configuration",
            f"the agent (pid {facts.pid}, uid {facts.uid}) uses a different configuration from "
            f"{config.source}: " + differences,
            "the file was changed after the agent had read it, or the agent reads another one",
            f"if the file is right, {_RELOAD} (a lease or server list changes in two steps: see "
            "`leader quorum`); else name the agent's own file with --config",
        )


def _differences(view: ClusterStatusView, config: Config) -> Iterator[str]:
    pairs = {
        "cluster": (view.cluster, config.cluster),
        "node": (Sentence(t"{view.node:node}"), Sentence(t"{config.node.name:node}")),
        "lease": (format_duration(view.lease_ms), format_duration(config.quorum.held_lease_ms)),
        "settings version": (str(view.generation), str(config.quorum.generation)),
        "Redis servers": (
            _list_servers(server.name for server in view.instances),
            _list_servers(server.name for server in config.quorum.all_instances),
        ),
        "priorities": (
            _priorities({election.election: election.priority for election in view.elections}),
            _priorities({name: election.priority for name, election in config.elections.items()}),
        ),
    }
    for setting, (running, configured) in pairs.items():
        if running != configured:
            yield Sentence(t"{setting} {running} there, {configured} in the file")


def _list_servers(names: Iterable[str]) -> str:
    return join(", ", (Sentence(t"{name:server}") for name in sorted(names)))


def _priorities(priorities: dict[str, int]) -> str:
    return ", ".join(f"{name} {priority}" for name, priority in sorted(priorities.items()))


def _leaderless_elections(view: ClusterStatusView) -> Findings:
    """Report elections without a leader, and why each candidate cannot lead.

    Finding `agent-leaderless`: An election has no leader, so its jobs run on no node.
    """
    for election in view.elections:
        if election.leader or election.unknown:  # `unknown`: this node cannot tell whether somebody leads
            continue
        # A node without the election, or with priority 0, never leads it.
        candidates = [node for node in view.nodes if node.priority.get(election.election)]
        obstacles = [_obstacle(node, view.lease_ms) for node in candidates]
        # If any candidate could lead, as during a hand-over, the others' obstacles are not the reason.
        if obstacles and all(obstacles):
            reason, remedy = join("; ", obstacles), "fix that on one of them; `leader resume` ends a pause"
        else:
            reason = Sentence(election.obstacle or WAITING_FOR_LEASE)  # this node's own obstacle, if any
            remedy = "if it lasts for longer than two leases, run `leader doctor` on the other nodes"
        summary, impact = f"nobody leads {election.election}: " + reason, "its jobs run on no node meanwhile"
        key = ProblemKey(ProblemKind.NO_LEADER, election.election)
        yield DoctorFinding(CRITICAL, "agent-leaderless", summary, impact, remedy, restates=[key])


def _jobs(view: ClusterStatusView) -> Findings:
    """Report that the maximum number of tracked jobs is reached, so that each new job evicts another.

    Finding `agent-jobs`: The cluster has as many jobs as the Redis servers keep a record of. If a job's last
    start is forgotten, a node that calls late can repeat that run.
    """
    if len(view.jobs) >= MAX_JOBS:
        yield DoctorFinding(
            WARNING,
            "agent-jobs",
            f"{len(view.jobs)} jobs exist, and Redis records the last start of only {MAX_JOBS}",
            "a job whose last start is forgotten may repeat a scheduled run when a node calls late",
            JOB_LIMIT_REMEDY,
        )


def _obstacle(node: NodeView, lease_ms: int) -> str:
    """Return the reason why a candidate cannot lead, or an empty string."""
    name = Sentence(t"{node.name:node}")
    if node.seen_ms_ago >= lease_ms:
        return name + f" was last seen {format_duration(node.seen_ms_ago // 1000 * 1000)} ago"
    if node.paused or not node.fit:
        return name + f" is {'paused' if node.paused else 'unhealthy'}: " + (node.reason or "unknown reason")
    return "" if node.sees_majority else name + " sees no majority of the Redis servers"


def _ineligibility(view: ClusterStatusView) -> Findings:
    """Report that this node cannot become leader because it is paused or fails its health check.

    Finding `agent-paused`: This node is paused, so it cannot lead or take over the jobs. If that is intended,
    there is nothing to do until you run `leader resume`.
    Finding `agent-unfit`: This node fails its health check, so it cannot lead or take over the jobs. The
    finding ends when the check passes again.
    """
    if view.pause is not None:
        yield DoctorFinding(
            WARNING,
            "agent-paused",
            f"this node is paused: {view.pause.reason or 'no reason was given'} (by {view.pause.by})",
            "it cannot lead until it is resumed",
            "leader resume",
            restates=[ProblemKey(ProblemKind.PAUSED)],
        )
    if view.unfit and not view.is_moved:  # a move is among the agent's problems
        yield DoctorFinding(
            WARNING,
            "agent-unfit",
            "this node is unhealthy: " + view.unfit,
            "it cannot lead until its health check passes",
            FITNESS_REMEDY,
            restates=[ProblemKey(ProblemKind.UNFIT)],
        )


def _incidents(history: LeadershipHistoryView | None) -> Findings:
    """Report disruptions of this machine in the last hour, such as freezes, suspends and clock jumps.

    Finding `agent-clock-jumped`: This machine's clock jumped in the last hour, which makes a leader step down
    and can lose or repeat a run. The finding ends after an hour, but find what set the clock.
    Finding `agent-frozen`: The agent or this machine stood still in the last hour, as under overload; a long
    freeze makes a leader step down. The finding ends after an hour, but find the cause.
    Finding `agent-suspended`: This machine was suspended in the last hour; a long suspend makes a leader step
    down. The finding ends after an hour, but keep nodes from sleeping.
    """
    for incident in history.incidents if history else ():
        if incident.ms_ago <= RECENT_MS:
            yield DoctorFinding(
                WARNING,
                f"agent-{incident.kind}",
                f"{incident.sentence} (at {incident.at})",
                "a leader steps down after a long freeze or a clock jump, since its lease may have expired",
                INCIDENT_REMEDY,
                restates=[ProblemKey(ProblemKind.INCIDENT)],
            )


SLOW_CLOCKS = frozenset({"acpi_pm", "hpet", "jiffies", "pit"})
MIN_OPEN_FILES = 1024
"""An agent has three connections per Redis server and one per client."""
BRIEF_SLEEP_MS = 1_000


@immutable
class HostDiagnosticData:
    """Facts about this machine's clock, limits and agent socket; None means unknown."""

    clock_source: str | None = None
    synchronised: bool | None = None
    slept_ms: int = 0
    file_limit: int | None = None
    socket: str = ""
    socket_exists: bool = False
    may_use_socket: bool = True
    in_container: bool = False
    missing_watchdog: str = ""
    """The path of the configured watchdog device, if it does not exist."""
    disabled_units: tuple[str, ...] = ()
    """This node's systemd units that run now, but would not start at the next boot."""
    change_over_command: str = ""
    """The remedy if the units of an installation with pip override those of the package."""
    environment_fault: tuple[str, str] | None = None
    """Why setup would refuse the Python environment that the service uses, and the remedy."""


def check_machine(facts: HostDiagnosticData) -> list[DoctorFinding]:
    """Check this machine for conditions that affect the agent."""
    return [*_clocks(facts), *_resources(facts), *_installation(facts)]


def _clocks(facts: HostDiagnosticData) -> Findings:
    """Check this machine's clock.

    Finding `host-clock-source`: The kernel has fallen back to a slow clock source, often because it found the
    better one unreliable. This does not stop jobs, but the clock that times the lease may be faulty.
    Finding `host-unsynchronised`: The kernel reports that no time service, such as chrony, synchronises this
    machine's clock. If it drifts from the other nodes' clocks, a change of leader can lose or repeat a run.
    Finding `host-suspended`: This machine has slept since it booted. A leader that sleeps for longer than the
    lease loses its leadership; if the machine will not sleep again, there is nothing to do.
    """
    if facts.clock_source in SLOW_CLOCKS:
        yield DoctorFinding(
            WARNING,
            "host-clock-source",
            f"the kernel takes the time from {facts.clock_source}",
            "it fell back to a slow clock, often because the better one was found to be unreliable",
            "see `dmesg | grep -i clocksource`; with a steady one in "
            "/sys/devices/system/clocksource/clocksource0/available_clocksource, boot with clocksource=tsc",
        )
    if facts.synchronised is False:
        yield DoctorFinding(
            INFO if facts.in_container else WARNING,
            "host-unsynchronised",
            "the kernel reports that this machine's clock is not synchronised (adjtimex)",
            "leases do not depend on it, but nodes whose clocks differ start jobs at different times",
            ("on the host of this container, " if facts.in_container else "")
            + "install and start chrony or systemd-timesyncd; if chrony runs already, add "
            "rtcsync to chrony.conf, so that it tells the kernel",
        )
    if facts.slept_ms > BRIEF_SLEEP_MS:
        yield DoctorFinding(
            INFO,
            "host-suspended",
            f"this machine has slept for {format_duration(facts.slept_ms // 1000 * 1000)} since it booted",
            "a leader that sleeps for longer than the lease has lost the lease when it wakes",
            "keep nodes awake: systemctl mask sleep.target suspend.target hibernate.target",
        )


def _resources(facts: HostDiagnosticData) -> Findings:
    """Check the socket, the limit on open files and the watchdog.

    Finding `host-socket`: The user who runs the doctor may not open the agent's socket, so that user's
    guarded jobs do not run.
    Finding `host-files`: The agent may open fewer than 1,024 files. If it reaches that limit, it can neither
    reconnect to the Redis servers nor answer the guards of jobs.
    Finding `host-watchdog`: The configured watchdog device does not exist, so nothing resets this machine if
    it freezes as leader. With `watchdog.mode = "required"`, this node never leads.
    """
    if facts.socket_exists and not facts.may_use_socket:
        yield DoctorFinding(
            CRITICAL,
            "host-socket",
            f"this user may not use the agent's socket {facts.socket}",
            "jobs of this user cannot ask whether the node leads, and so do not run",
            "add it to the group under [api] group, or run as root: leader config set api.socket_mode 0666",
        )
    if facts.file_limit is not None and facts.file_limit < MIN_OPEN_FILES:
        yield DoctorFinding(
            WARNING,
            "host-files",
            f"the agent may open {facts.file_limit} files",
            "at the limit it can neither reconnect to Redis nor respond to jobs",
            f"set LimitNOFILE={MIN_OPEN_FILES} or more in its unit, and restart it",
        )
    if facts.missing_watchdog:
        yield DoctorFinding(
            WARNING,
            "host-watchdog",
            f"the watchdog {facts.missing_watchdog} does not exist",
            "nothing resets this machine if it freezes as leader; where it is required, it never leads",
            "load a driver (modprobe softdog, where the board has none), "
            "or run: leader config set watchdog.mode off",
        )


def _installation(facts: HostDiagnosticData) -> Findings:
    """Check the systemd units and the Python environment.

    Finding `host-unit-disabled`: One of leader's systemd units runs now, but is not enabled. It will not
    start at the next boot, so the cluster then lacks this machine's agent or Redis server.
    Finding `host-unit-overridden`: The systemd units of an earlier installation with pip override those of
    the package. They miss the package's upgrades, and crontab scans fail once the pip environment is removed.
    Finding `host-environment-unsuitable`: The Python environment of the agent's service is unsuitable, and
    the finding says why. The agent may fail at its next start, or another user could become root through it.
    """
    for unit in facts.disabled_units:
        yield DoctorFinding(
            WARNING,
            "host-unit-disabled",
            f"{unit}.service runs, but is not enabled",
            "it will not start at the next boot",
            f"systemctl enable {unit}",
        )
    if facts.change_over_command:
        yield DoctorFinding(
            WARNING,
            "host-unit-overridden",
            "the units of an installation with pip override the package's",
            "they miss the package's upgrades, and crontabs cannot be scanned once that environment is gone",
            facts.change_over_command,
        )
    if facts.environment_fault:
        summary, remedy = facts.environment_fault
        impact = "the agent may fail at its next start, or another user may become root"
        yield DoctorFinding(CRITICAL, "host-environment-unsuitable", summary, impact, remedy)
