"""Only a job's last misses of an outage are recorded, so the commands say when there may be more."""

import pytest

from tests.virtual.alerting import health

NOTE = "more runs may have been missed"


@pytest.fixture
def node(cluster):
    """Provide the only node, after the first run of a job that is due every minute."""
    cluster.start("* * * * * root leader once sync -- sync\n", ["web1"])
    cluster.wait_until("01:56:50")
    return cluster.leader()


def cut_power(node, minutes):
    """Let no node call the job."""
    node.power_off()
    node.cluster.wait(minutes=minutes)
    node.boot()


def cut_links(node, minutes):
    """Let the job's calls find no majority."""
    node.cut_links()
    node.cluster.wait(minutes=minutes)
    node.repair_links()


@pytest.mark.parametrize("outage", [cut_power, cut_links])
def test_health_and_run_log_admit_more_misses_after_a_long_outage(cluster, node, outage):
    """Neither knows all fifteen."""
    outage(node, 15)
    cluster.wait(minutes=3)
    assert "sync had at least" in health(node)
    assert NOTE in node.output_of("leader job runs sync")


def test_short_outages_are_counted_exactly(cluster, node):
    """The misses of two outages do not add up to a long one."""
    cut_power(node, 5)
    cluster.wait(minutes=3)
    assert "sync had 5 missed runs" in health(node)
    cut_power(node, 5)
    cluster.wait(minutes=3)
    listing = node.output_of("leader job runs sync")
    assert NOTE not in listing
    assert listing.count("missed") == 10
