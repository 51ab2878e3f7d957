"""The verdict of real agents: all commands agree, a reload invents no problem, and a bad file is noticed."""

import json
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from leader.api.transport import send_request
from leader.base.clock import MINUTE_NS, now_ns
from leader.cli.problems import fetch_safeguards
from leader.cli.status import wait_for_verdict
from tests.e2e.released import install_release
from tests.e2e.terminal import on_terminal
from tests.e2e.timeouts import LONG_TIMEOUT
from tests.integration.long_leases import LONG_LEASE_S, seeded_quorum
from tests.support.agents import Cluster, Node, Settings, short_directory
from tests.support.job_api import request, run_job
from tests.support.polling import WAIT_TIMEOUT_S, always, until
from tests.support.receivers import program_with_short_minutes, start_with_short_minutes
from tests.support.schemas import check

pytestmark = pytest.mark.timeout(240)
MINUTE_S = 0.3
GAP_MS = 45_000
"""Without a gap a claim has one attempt, and a timeout would leave a missed run."""


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Provide nodes a and b, which have not started. Alerts are appended to a file."""
    with seeded_quorum() as quorum, short_directory() as directory:
        (directory / "alerts").touch()
        command = f'echo "$LEADER_TEXT" >>{directory}/alerts'
        more = f"[jobs]\non_trouble = {json.dumps([command])}\n"
        with Cluster(directory, Settings(quorum.urls, f"{LONG_LEASE_S}s", more=more), "", quorum) as started:
            started.add("a")
            started.add("b")
            yield started


def get_text(node: Node, path: str) -> str:
    """Return the body of a response."""
    return send_request(str(node.socket), path, now_ns() + MINUTE_NS)[1].decode()


def problem_kinds(node: Node) -> list[str]:
    """Return the kinds of the problems that a node lists."""
    return [problem["kind"] for problem in request(node, "/v1/problems")[1]["problems"]]


def test_all_commands_begin_with_a_failing_job_and_the_doctor_keeps_its_exit_code(cluster: Cluster) -> None:
    """The doctor's exit code follows its own findings, which depend on this machine."""
    node = cluster.nodes["a"]
    node.start()
    until(node.leads, "the node leads")
    assert run_job(node, "pay", 3, gap_ms=GAP_MS) == "yours"
    until(lambda: "failed" in problem_kinds(node), "the failure is listed")

    doctor_arguments = "doctor", "--config", str(node.config), *LONG_TIMEOUT
    doctor, health = node.run(*doctor_arguments, within_s=120), node.run("health", *LONG_TIMEOUT)
    environment = node.base_environment() | {"TERM": "dumb"}
    with on_terminal(node.command("status", *LONG_TIMEOUT), environment) as terminal:
        assert terminal.ends() == 0
    for text in (doctor.output, health.output, terminal.output, get_text(node, "/")):
        assert text.index("WARNING") < text.index("job pay failed on a with exit code 3")
    assert doctor.output.startswith("WARNING: cluster test has ")
    assert terminal.output.startswith("WARNING: cluster test has ")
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


@pytest.mark.slow
@pytest.mark.needs("git")
def test_refused_file_is_alerted_once_beside_an_older_leader_and_is_never_quoted(
    cluster: Cluster, tmp_path: Path
) -> None:
    """Nobody reloads the agent. The older node would send and resolve the alert if it could see it."""
    older, node = cluster.nodes.values()
    release = install_release(tmp_path, "d89e9ed2")
    older.program = (release.python, "-P", *program_with_short_minutes(MINUTE_S)[1:])
    older.start()
    until(older.leads, "the older node leads")
    start_with_short_minutes(node, MINUTE_S)
    assert older.status()["version"] != node.status()["version"]
    alerts, good = cluster.directory / "alerts", node.config.read_text()

    def file_alerts() -> list[str]:
        return [line for line in alerts.read_text().splitlines() if "configuration file on b" in line]

    node.config.write_text(f"hunter2 = 1\n{good}")
    until(file_alerts, "the alert arrives", 90)
    always(lambda: len(file_alerts()) == 1, "it is neither resolved nor repeated", 8 * MINUTE_S)
    health = node.run("health", *LONG_TIMEOUT)
    assert (health.code, "(leader config check)" in health.output) == (1, True)
    assert 'leader_problems{kind="config-refused"} 1' in get_text(node, "/metrics")
    release.check_schema(request(node, "/v1/problems")[1], "problems")
    check(request(node, "/v1/problems")[1], "problems")
    check(node.status(), "status")
    assert "hunter2" in node.log()
    assert "hunter2" not in alerts.read_text() + get_text(node, "/v1/verdict") + get_text(node, "/")

    node.config.write_text(good)
    until(lambda: len(file_alerts()) > 1, "the recovery arrives", 90)
    assert [line.startswith("resolved") for line in file_alerts()] == [False, True]
    assert "config-refused" not in problem_kinds(node)
