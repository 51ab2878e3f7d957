"""Helpers for the stories about services."""

from tests.support.schemas import check

MINUTELY = "* * * * * root leader is-leader --timeout 1s && sync\n"
"""Its option makes it only ask. So its run is lost unless a node leads at the due time."""


def start(cluster, crontab="", services=("worker",), **options):
    """Start three nodes with these services, wait until each could take over, and return the leader."""
    cluster.start(crontab, **options)
    for machine in cluster.machines:
        for name in services:
            machine.start_service(name)
    cluster.wait(seconds=70)
    return cluster.leader()


def states(machine, name="worker") -> dict[str, str]:
    """Return the state of a service on each node, as this machine's agent reports it."""
    document = machine.get("/v1/services")
    check(document, "services")
    (service,) = (service for service in document["services"] if service["name"] == name)
    return {node: report["state"] for node, report in service["nodes"].items()}


def count_terms(cluster) -> int:
    """Return the number of leaderships so far, according to the first agent that is up."""
    machine = next(machine for machine in cluster.machines if machine.is_agent_responsive)
    return len(machine.get("/v1/history")["leaderships"])


def break_services(cluster, machines, services=("worker",)) -> None:
    """Make the services exit on these machines, and work on all others."""
    for name in services:
        cluster.daemon(name).broken_on = set(machines)


def database_outage(cluster, seconds: float, services=("worker",)) -> None:
    """Make the services exit on all machines for a while."""
    break_services(cluster, cluster.machines, services)
    cluster.wait(seconds=seconds)
    break_services(cluster, (), services)


def begin_long_job(machine, seconds: float):
    """Start the job `archive` on the leader, and return its guard."""
    machine.cluster.job("archive").duration_s = seconds
    guard = machine.begin("leader once archive -- archive")
    machine.cluster.wait(seconds=1)
    assert guard.is_running, guard.output
    return guard
