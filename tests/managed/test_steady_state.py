"""One managed Redis without a failover: faults of DNS, several addresses and eviction cost no leadership."""

import json

import pytest

from tests.managed.site import ADDRESSES, LEASE_S, REQUIREMENTS, ManagedSite
from tests.managed.trial import SHORT_JOB, call_jobs, count_starts
from tests.support.agents import term_of
from tests.support.polling import always, until

pytestmark = [pytest.mark.stage("cron"), pytest.mark.needs(*REQUIREMENTS), pytest.mark.timeout(300)]
MORE_ADDRESSES = ("10.9.0.101", "10.9.0.102")
UNUSED_ADDRESS = "10.9.0.200"
RECONNECT_MESSAGE = "no longer leads to the Redis server"


def assert_leadership_continues(site: ManagedSite, leases: int = 2) -> None:
    """Check that node a keeps its term, and then starts a run."""
    term = term_of(site.a)
    always(site.a.leads, "a leads", leases * LEASE_S)
    call_jobs(site, 0)
    until(lambda: count_starts(site, SHORT_JOB, 1) == [1], "the run starts")
    assert term_of(site.a) == term


@pytest.mark.parametrize("fault", ["hangs", "fails"])
def test_broken_resolver_keeps_the_lease_and_a_later_move_is_followed(site, fault):
    """The last answer also serves to reconnect."""
    for node in (site.a, site.b):
        site.dns_file(node).unlink() if fault == "hangs" else site.point_name(node)
    site.execute("old", "CLIENT", "KILL", "TYPE", "normal")
    assert_leadership_continues(site)
    site.promote_replica()
    site.move_name()
    until(
        lambda: site.execute("new", "INFO")["connected_clients"] > 6, "both nodes have all connections there"
    )
    until(lambda: site.execute("old", "INFO")["connected_clients"] == 1, "only the test is left here")


def test_name_with_several_addresses_causes_no_reconnect(site):
    """Their order changes with each answer, and one of them is dead."""
    site.add_address("old", MORE_ADDRESSES[0])
    addresses = [UNUSED_ADDRESS, MORE_ADDRESSES[0], ADDRESSES["old"]]
    for node in (site.a, site.b):
        site.point_name(node, " ".join(addresses), " ".join(reversed(addresses)))
    assert_leadership_continues(site)
    assert RECONNECT_MESSAGE not in site.cluster.logs()


def test_name_that_rotates_through_addresses_causes_at_most_one_reconnect_for_each(site):
    """Each answer has only one address, as with a load balancer."""
    for address in MORE_ADDRESSES:
        site.add_address("old", address)
    site.point_name(site.a, ADDRESSES["old"], *MORE_ADDRESSES)
    assert_leadership_continues(site, leases=5)
    assert 1 <= site.a.log().count(RECONNECT_MESSAGE) <= len(MORE_ADDRESSES)


def test_eviction_of_an_applications_keys_keeps_the_lease(site):
    """The policy `volatile-lru` evicts only keys that expire, and no key of the cluster does."""
    for number in range(2000):
        site.execute("old", "SET", f"cache:{number}", "x" * 10_000, "EX", 3600)
    assert site.execute("old", "INFO")["evicted_keys"] > 0
    assert_leadership_continues(site)


def test_doctor_only_notes_the_replica_and_health_is_ok(site):
    """The advice must not be to promote the replica, which would make two primaries."""
    report = site.a.run("doctor", "--config", str(site.a.config), "--json").output
    findings = [each for each in json.loads(report)["findings"] if each["code"].startswith("instance-")]
    assert [(each["code"], each["severity"]) for each in findings] == [("instance-replicas", "info")]
    assert "REPLICAOF" not in report
    until(lambda: site.a.query("health").code == 0, "the cluster is healthy", poll_s=1)
