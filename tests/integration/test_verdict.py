"""The verdict of real agents: all commands agree, and a reload invents no problem."""

import signal
from collections.abc import Iterator

import pytest

from leader.api.transport import send_request
from leader.base.clock import MINUTE_NS, now_ns
from leader.cli.problems import fetch_safeguards
from leader.cli.status import wait_for_verdict
from tests.e2e.terminal import on_terminal
from tests.e2e.timeouts import LONG_TIMEOUT
from tests.integration.long_leases import LONG_LEASE_S, seeded_quorum
from tests.support.agents import Cluster, Node, Settings, short_directory
from tests.support.job_api import request, run_job
from tests.support.polling import WAIT_TIMEOUT_S, until

pytestmark = pytest.mark.timeout(240)
GAP_MS = 45_000
"""Without a gap a claim has one attempt, and a timeout would leave a missed run."""


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Provide nodes a and b, which have not started."""
    with seeded_quorum() as quorum, short_directory() as directory:
        more = '[jobs]\non_trouble = ["true"]\n'
        with Cluster(directory, Settings(quorum.urls, f"{LONG_LEASE_S}s", more=more), "", quorum) as started:
            started.add("a")
            started.add("b")
            yield started


def terminal_output(node: Node, command: str) -> str:
    """Return what a command shows on a terminal."""
    environment = node.base_environment() | {"TERM": "dumb"}
    with on_terminal(node.command(command, *LONG_TIMEOUT), environment) as terminal:
        assert terminal.ends() == 0
    return terminal.output


def test_all_commands_begin_with_a_failing_job_and_the_doctor_keeps_its_exit_code(cluster: Cluster) -> None:
    """The doctor's exit code follows its own findings, which depend on this machine. A mute hides nothing."""
    node = cluster.nodes["a"]
    node.start()
    until(node.leads, "the node leads")
    assert run_job(node, "pay", 3, gap_ms=GAP_MS) == "yours"
    until(lambda: "pay failed" in str(request(node, "/v1/problems")), "the failure is listed")
    assert node.run("mute", "--for", "2h", "--reason", "patch day", *LONG_TIMEOUT).code == 0

    doctor_arguments = "doctor", "--config", str(node.config), *LONG_TIMEOUT
    doctor, health = node.run(*doctor_arguments, within_s=120), node.run("health", *LONG_TIMEOUT)
    status = terminal_output(node, "status")
    page = send_request(str(node.socket), "/", now_ns() + MINUTE_NS)[1].decode()
    for text in (doctor.output, health.output, status, page):
        assert text.index("WARNING") < text.index("job pay failed on a with exit code 3")
        assert "patch day" in text
    assert "patch day" in terminal_output(node, "jobs")
    assert doctor.output.startswith("WARNING: cluster test has ")
    assert status.startswith("WARNING: cluster test has ")
    assert "Nothing is wrong" not in doctor.output
    has_own_findings = "      why: " in doctor.output
    assert (health.code, doctor.code) == (1, has_own_findings)


def test_first_verdict_after_a_reload_has_the_majority_the_leader_and_no_advice(cluster: Cluster) -> None:
    """The request waits in the socket's queue, so it is the first one that the new process answers."""
    for node in cluster.nodes.values():
        node.start()
    leader = cluster.settle()
    for node in cluster.nodes.values():
        node.wait_for_log("agent starts")
        node.signal(signal.SIGHUP)
        node.wait_for_log("agent re-executes")
        client = node.client(WAIT_TIMEOUT_S)
        assert [entry.name for entry in fetch_safeguards(client).safeguards if entry.remedy] == []
        verdict = wait_for_verdict(client, wait_for_leaders=True)
        assert not verdict.is_pending
        assert (verdict.view.tolerates >= 0, verdict.view.elections[0].leader) == (True, leader.name)
        assert [entry.name for entry in verdict.view.nodes] == ["a", "b"]
