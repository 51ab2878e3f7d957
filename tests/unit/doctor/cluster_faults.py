"""The findings of the doctor's real rules, for faults in a cluster of nodes with long host names."""

from dataclasses import replace

from leader import __version__
from leader.base.snapshot import LeadershipHistoryView, NodePauseView, StallOrClockJumpView
from leader.config.load import from_document
from leader.doctor import DoctorFinding
from leader.doctor.instances import check_instances
from leader.doctor.inventory import check_inventories
from leader.doctor.nodes import ClusterDiagnosticData, ObservedNodeRegistryEntry, check_nodes
from leader.doctor.this_node import AgentDiagnosticData, check_agent
from leader.model.server_hosts import ServerHosts
from leader.redis_client.failures import RedisErrorContext, RedisFailure, explain_error_reply, explain_failure
from tests.unit.display.examples import VACANT
from tests.unit.display.health_examples import ALL_HEALTHY
from tests.unit.doctor.probe_examples import ENTRY, NOW_MS, healthy_probe, quorum_of

DOMAIN = ".eu-west-1.compute.internal"
OWN, OTHER, THIRD = NODES = [f"web{number}{DOMAIN}" for number in (1, 2, 3)]
SERVER, SECOND_SERVER, THIRD_SERVER = SERVERS = [f"{node}:7380/0" for node in NODES]
PROCESSES = {server: f"p{number}" for number, server in enumerate(SERVERS)}
VIEW = replace(
    ALL_HEALTHY,
    node=OWN,
    nodes=tuple(replace(ALL_HEALTHY.nodes[0], name=name) for name in NODES),
    instances=tuple(replace(ALL_HEALTHY.instances[0], name=name) for name in SERVERS),
)


def failure(cause: str | OSError, server: str = SERVER) -> RedisFailure:
    """Explain an error reply or a socket error of the server on the first node."""
    context = RedisErrorContext(server, f"{OWN}:7380", "prod")
    return explain_error_reply(context, cause) if isinstance(cause, str) else explain_failure(context, cause)


def server_findings(*, are_hosts_known: bool = False, **changes: object) -> list[DoctorFinding]:
    """Check three servers, of which the first has these changes."""
    first = replace(healthy_probe(SERVER, **changes), url=f"redis://{SERVER}")
    others = (healthy_probe(name, process=PROCESSES[name]) for name in SERVERS[1:])
    quorum = quorum_of(first, *(replace(probe, url=f"redis://{probe.name}") for probe in others))
    hosts = ServerHosts(dict(zip(SERVERS, NODES, strict=True)) if are_hosts_known else {})
    return check_instances(replace(quorum, hosts=hosts), NOW_MS)


def node_findings(
    age_ms: int = 0, unresolved: tuple[str, ...] = (), **changes: object
) -> list[DoctorFinding]:
    """Check the registry entries of this node, and of another one with these changes."""
    own = replace(ENTRY, node=OWN, processes=PROCESSES, ahead_s=0)
    other = replace(own, node=OTHER, **changes)
    entries = [ObservedNodeRegistryEntry(own, 0), ObservedNodeRegistryEntry(other, age_ms)]
    facts = ClusterDiagnosticData(OWN, __version__, 1000, 1, ["default"], PROCESSES, entries)
    return check_nodes(replace(facts, unresolved=unresolved))


def agent_findings() -> list[DoctorFinding]:
    """Check an agent that is paused and unhealthy, has frozen, sees no leader and has an outdated file."""
    own, other, third = VIEW.nodes
    nodes = replace(own, paused=True), replace(other, seen_ms_ago=99_000), replace(third, sees_majority=False)
    pause = NodePauseView("backup", "root", "", None)
    view = replace(VIEW, elections=VACANT.elections, nodes=nodes, pause=pause, unfit="the disk is full")
    history = LeadershipHistoryView((), (StallOrClockJumpView("frozen", "noon", 1, 9000, "it froze"),))
    document = {"cluster": "prod", "node": {"name": OTHER}, "quorum": {"instances": [f"redis://{SERVER}"]}}
    facts = AgentDiagnosticData(view=view, history=history)
    return check_agent(facts, view.version, from_document(document, "leader.toml"))


def inventory_findings(**changes: object) -> list[DoctorFinding]:
    """Check the inventories of two nodes in different time zones. The second one has these changes."""
    line = {"guard": "once", "file": "/etc/cron.d/jobs", "may_claim": True}
    own = {"lines": [line], "scan_errors": [], "findings": [], "time_zone": "UTC", "time_zone_group": 0}
    inventories = {OWN: own, OTHER: own | {"time_zone": "Asia/Tokyo", "time_zone_group": 1} | changes}
    nodes = [{"name": name, "inventory": name} for name in inventories]
    return check_inventories({"inventories": inventories, "nodes": nodes})
