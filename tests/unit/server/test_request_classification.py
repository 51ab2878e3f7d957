"""Rate limits depend on which client sent a request, and on whether it is a cheap probe."""

from leader.server.limits import identify_client
from leader.server.server import is_cheap


def test_ipv4_clients_of_a_dual_stack_listener_are_distinct():
    """Their mapped addresses all lie in one IPv6 /64 network."""
    hosts = ["192.0.2.1", "192.0.2.2"]
    assert [identify_client(None, (f"::ffff:{host}", 1, 0, 0)) for host in hosts] == hosts


def test_a_job_named_like_a_probe_is_not_cheap():
    """Reading a job's runs may query the Redis servers."""
    paths = ["/leader", "/v1/elections/default/leader", "/v1/jobs/leader", "/v1/job-status/livez"]
    assert [is_cheap(path.split("/")) for path in paths] == [True, True, False, False]
