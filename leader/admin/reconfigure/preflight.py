"""Checks that reject a quorum change before anything is written. Each raises `Refused`."""

from collections.abc import Sequence

from leader.admin.reconfigure.cluster_state import NodeAndRedisSnapshot
from leader.admin.reconfigure.machine import MachinePreflightReport, QuorumChangeHost
from leader.admin.reconfigure.plan import ParsedConfigFile, QuorumChangePlan
from leader.admin.setup import files
from leader.admin.setup.cluster import shared_files
from leader.admin.setup.quorum_edit import write_step
from leader.admin.setup.redis_server import runs_servers
from leader.base.immutable import immutable
from leader.election.configuration import quorum_voters
from leader.election.rules.calls import QuorumCompatibilityKey, run_id_of
from leader.election.rules.reload_policy import restore_command
from leader.errors import Refused


@immutable
class HostWithPreflightReport:
    """A machine together with the result of inspecting it before a quorum change."""

    machine: QuorumChangeHost
    report: MachinePreflightReport

    @property
    def node(self) -> str:
        """The node's name."""
        return self.report["node"]

    @property
    def configuration(self) -> QuorumCompatibilityKey | None:
        """The quorum settings of the machine's agent when it was inspected, or None if it was not running."""
        values = self.report["configuration"]
        return QuorumCompatibilityKey(**values) if values else None

    @property
    def generation(self) -> int:
        """The version number of the quorum settings that the machine's agent used, or 0 if no agent ran."""
        return self.configuration.generation if self.configuration else 0


def join_files(file: ParsedConfigFile) -> files.SetupFiles:
    """Return the configuration and secret files that a new machine needs to join the cluster in `file`."""
    shared = shared_files()
    return {**shared, files.CONFIGURATION: write_step(shared[files.CONFIGURATION], file.step)}


def inspect_machine(machine: QuorumChangeHost, file: ParsedConfigFile) -> HostWithPreflightReport:
    """Check that a machine can use the quorum settings in `file`, and return its current state.

    The cluster's secrets are sent only to a machine that is not configured yet.
    """
    report = machine.inspect(file.step, None if machine.is_configured() else join_files(file))
    if report["cluster"] != file.config.cluster:
        raise Refused(
            f"{report['node']} belongs to cluster {report['cluster']}, not {file.config.cluster}: check --ssh"
        )
    return HostWithPreflightReport(machine, report)


def check_majority(file: ParsedConfigFile, machines: Sequence[HostWithPreflightReport]) -> None:
    """Check that every machine can reach a majority of the Redis servers listed in `file`."""
    voters = quorum_voters(file.config.quorum)
    for machine in machines:
        problems = machine.report["problems"]
        if voters.spare_votes(name for name in voters.instances if name not in problems) < 0:
            cause = next(problems[name] for name in voters.instances if name in problems)
            raise Refused(f"a change needs a majority of the servers, which {machine.node} lacks: {cause}")


def check_local_file(plan: QuorumChangePlan, local: HostWithPreflightReport) -> None:
    """Check that the local configuration file has no manual edit that the agent would refuse to load."""
    running = local.configuration
    # A restored plan overwrites the file's settings, and the agent may run those.
    if plan.is_restored:
        return
    if running and running not in plan.configurations and not plan.configurations[0].follows(running):
        raise Refused(
            f"[quorum] in {plan.old.config.source} differs from the configuration that the agent runs: "
            "undo the edit, then run this command again"
        )


def check_no_other_change(
    plan: QuorumChangePlan, machines: Sequence[HostWithPreflightReport], state: NodeAndRedisSnapshot
) -> None:
    """Check that no node or Redis server is in the middle of a quorum change other than `plan`."""
    configurations = {
        f"node {machine.node}": machine.configuration
        for machine in machines
        if not _is_repaired(plan, machine, state)
    }
    configurations |= {f"Redis server {name}": reply.configuration for name, reply in state.replies.items()}
    added = {f"Redis server {server.name}" for server in plan.added_servers}
    for subject, found in configurations.items():
        if found and found.generation >= plan.old.generation and found not in plan.configurations:
            if subject in added:
                remedy = "a new server must be empty"
            elif found.previous:
                remedy = "finish that change, or undo it with `leader quorum --abort`"
            elif subject.startswith("node ") and found.generation == plan.old.generation:
                remedy = f"run `leader quorum --ssh USER@{subject.removeprefix('node ')}` first"
            else:
                remedy = f"to update this node, run {restore_command(plan.configurations[0], found)}"
            raise Refused(
                f"{subject} has settings version {found.generation} with other servers or another lease: "
                f"{remedy}"
            )
    for node, generation in state.generations.items():
        if plan.has_joint_step and generation < plan.old.generation:
            raise Refused(
                f"node {node} is behind an earlier change: run `leader quorum --ssh USER@{node}` first"
            )


def _is_repaired(
    plan: QuorumChangePlan, machine: HostWithPreflightReport, state: NodeAndRedisSnapshot
) -> bool:
    """Return whether `plan` only overwrites a manual edit on `machine` that the Redis servers reject."""
    # A real change raises the generation. An edit without that differs from the servers at the same one.
    if plan.has_joint_step or machine.generation != plan.old.generation:
        return False
    agreeing = [name for name, reply in state.replies.items() if reply.configuration in plan.configurations]
    return quorum_voters(plan.old.config.quorum).spare_votes(agreeing) >= 0


def check_new_servers(
    plan: QuorumChangePlan, machines: Sequence[HostWithPreflightReport], state: NodeAndRedisSnapshot
) -> None:
    """Check that each Redis server that `plan` adds is usable.

    The server must either respond already or belong on one of `machines`, where it can be started. It is
    rejected if another listed address leads to the same Redis process.
    """
    startable = {machine.report["server"] for machine in machines}
    processes = {name: run_id_of(reply.process) for name, reply in state.replies.items()}
    for server in plan.added_servers:
        name = server.name
        for other, process in processes.items():
            if other != name and process == processes.get(name):
                raise Refused(f"{name} and {other} are the same Redis server: use one address for it")
        if name in processes or name in startable:
            continue
        if not runs_servers(plan.new.config):
            raise Refused(f"a new server must answer before the change: {state.outcomes[name]}")
        raise Refused(
            f"no Redis server answers at {server.host}: correct the address, add that machine with --ssh, or "
            "run `leader setup --join` there with the token that this command prints when you add --token"
        )
