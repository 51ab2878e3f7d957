"""`leader` under gVisor, whose kernel does not tell the agent who its clients are."""

import json
from contextlib import ExitStack, closing

import pytest

from tests.support.gvisor import SOCKET, Sandbox
from tests.support.polling import until
from tests.support.replicas import replica_group

pytestmark = [
    pytest.mark.stage("cron"),
    pytest.mark.needs("root", "runsc", "curl"),
    pytest.mark.timeout(600),
    pytest.mark.xdist_group("gvisor"),  # each system call costs much CPU
]

OTHER_USER = 4321
NO_CONNECTION = "000"


@pytest.fixture
def group():
    """Provide Redis servers for the containers."""
    with replica_group() as started:
        yield started


@pytest.fixture
def start(group):
    """Provide a function that starts a container, and waits for its agent."""
    with ExitStack() as stack:

        def start_sandbox(name: str, *arguments: str) -> Sandbox:
            sandbox = stack.enter_context(closing(Sandbox(group, name, arguments)))
            stack.callback(lambda: print(sandbox.log))  # noqa: T201 - shown only after a failure
            until(lambda: "crontabs scanned" in sandbox.log, "the agent has started", 120)
            return sandbox

        yield start_sandbox


def post(sandbox: Sandbox, path: str, uid: int) -> str:
    """Send the agent a request as a user, and return the status."""
    options = "-s", "-o", "/dev/null", "-w", "%{http_code}", "-d", "{}", "--unix-socket", SOCKET
    return sandbox.run("/usr/bin/curl", *options, f"http://localhost{path}", uid=uid).stdout


def test_job_runs_once_through_a_failover_and_a_stop(group, start):
    """The stop comes during the second replica's run, which finishes."""
    wait = "until [ -e go-$LEADER_NODE ]; do sleep 1; done"
    (group.app / "crontab").write_text(f"* * * * * echo $LEADER_TICK $LEADER_NODE >> ran; {wait}\n")
    (group.app / "go-a").touch()
    first = start("a", "cron", "crontab")
    until(first.leads, "the first replica leads", poll_s=1)
    second = start("b", "cron", "--log=json", "crontab")
    until(lambda: "leader: done" in first.log, "a run has ended", 120)
    first.signal("KILL")
    until(lambda: group.lines("ran")[-1].endswith(" b"), "the second replica has a run", 120)
    second.signal("TERM")
    until(lambda: "this node is paused" in second.log, "it has handed over")
    (group.app / "go-b").touch()
    assert second.wait() == 0
    objects = map(json.loads, second.log.splitlines())
    assert [each["result"] for each in objects if "result" in each] == ["done"]
    ticks = [line.split()[0] for line in group.lines("ran")]
    assert len(ticks) == len(set(ticks))


def test_manual_run_has_the_schedulers_directory_and_keeps_its_output(group, start):
    """Its command starts in another directory."""
    group.environment |= {"LEADER_KEEP_OUTPUT": "true", "LEADER_LOG_OUTPUT": "true"}
    (group.app / "crontab").write_text("0 0 31 2 * LEADER_JOB=where pwd; exit 3\n")
    replica = start("a", "cron", "crontab")
    until(replica.leads, "the replica leads", poll_s=1)
    assert replica.run("leader", "job", "run", "where", "--timeout=30s").returncode == 3
    assert str(group.app) in replica.run("leader", "job", "logs", "where", "--timeout=30s").stdout


def test_replica_refuses_another_user_even_if_its_socket_is_opened(group, start):
    """A socket that was deleted is private again."""
    (group.app / "crontab").write_text("0 0 31 2 * true\n")
    replica = start("a", "cron", "crontab")
    assert post(replica, "/v1/pause", OTHER_USER) == NO_CONNECTION
    assert post(replica, "/v1/pause", 0) == "200"
    replica.run("chmod", "666", SOCKET).check_returncode()
    assert [post(replica, path, OTHER_USER) for path in ("/v1/resume", "/v1/jobs/a/claim")] == ["403"] * 2
    replica.run("rm", SOCKET).check_returncode()
    until(lambda: post(replica, "/v1/resume", 0) == "200", "the socket is back", poll_s=1)
    assert post(replica, "/v1/pause", OTHER_USER) == NO_CONNECTION


def test_plain_agent_grants_control_only_after_its_socket_is_made_private(group, start):
    """Until then it says what to set. The socket is replaced, so that no waiting client survives."""
    (config := group.app / "leader.toml").write_text('cluster = "test"\n')
    agent = start("a", "agent", f"--config={config}")
    until(agent.leads, "the agent leads", poll_s=1)
    assert post(agent, "/v1/pause", OTHER_USER) == "403"
    assert "socket_mode" in agent.run("leader", "pause").stderr
    inode = agent.run("find", SOCKET, "-printf", "%i").stdout
    config.write_text('[api]\nsocket_mode = "0600"\n')
    agent.signal("HUP")
    until(lambda: post(agent, "/v1/pause", 0) == "200", "the agent has reloaded", poll_s=1)
    assert post(agent, "/v1/resume", OTHER_USER) == NO_CONNECTION
    assert agent.run("find", SOCKET, "-printf", "%i").stdout != inode
