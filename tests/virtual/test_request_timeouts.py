"""A command whose request times out says so, although the agent responds to all other requests."""

import pytest

from leader.api import job_control, queries, transport
from tests.virtual.agent_views import ONE_NODE

TIMEOUT_MESSAGE = "did not answer in time"
TARGETS = {
    "health": ["/v1/verdict"],
    "status": ["/v1/verdict"],
    "status default": ["/v1/verdict"],
    "jobs": ["/v1/verdict", "/v1/job-status"],
}


@pytest.fixture
def slow_targets(monkeypatch) -> list[str]:
    """Return a list of URL prefixes. Each request for one of them times out."""
    prefixes: list[str] = []

    def send_request(path, target, *arguments):
        if target.startswith(tuple(prefixes)):
            raise TimeoutError
        return transport.send_request(path, target, *arguments)

    for module in (queries, job_control):
        monkeypatch.setattr(module, "send_request", send_request)
    return prefixes


@pytest.fixture
def node(cluster):
    """Return the only node of a healthy cluster with one job."""
    cluster.start("0 3 * * * root leader is-leader && invoices\n", ONE_NODE)
    return cluster.leader()


def test_commands_exit_3_if_any_of_their_requests_times_out(node, slow_targets):
    """Without that response, they would show no problem, no job or no lost run."""
    for command, targets in TARGETS.items():
        slow_targets.clear()
        assert node.run(f"leader {command}").result == 0
        for target in targets:
            slow_targets[:] = [target]
            process = node.run(f"leader {command}")
            assert (process.result, TIMEOUT_MESSAGE in process.output) == (3, True), (command, target)


def test_health_says_unknown_only_if_the_request_without_a_refresh_times_out_too(node, slow_targets):
    """A slow Redis server delays only the refresh."""
    slow_targets[:] = ["/v1/verdict?refresh"]
    assert node.output_of("leader health").startswith("LEADER OK")
    slow_targets[:] = ["/v1/verdict"]
    assert node.run("leader health").output.startswith("LEADER UNKNOWN")


def test_doctor_reports_a_timeout_instead_of_skipping_checks(node, slow_targets):
    """It does not begin with OK."""
    assert TIMEOUT_MESSAGE not in node.run("leader doctor").output
    for target in ("/v1/verdict", "/v1/inventory", "/v1/annotations", "/v1/drift", "/v1/verdict?safeguards"):
        slow_targets[:] = [target]
        doctor = node.run("leader doctor")
        assert (doctor.result, TIMEOUT_MESSAGE in doctor.output) == (1, True), target
        assert not doctor.output.startswith("OK")
