"""`leader job` and `leader once` where they need real processes, users, signals or a terminal."""

import os
import pty
import pwd
import signal
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from leader.errors import Refused
from leader.guards.crontab_shell import current_user
from leader.guards.line_name import job_name_for_line
from leader.jobs.crontab.dialects import DEBIAN
from leader.jobs.crontab.execution.job_context import cron_environment
from leader.jobs.crontab.job_lines import read_job_lines
from leader.model.job_status import JobStatus
from tests.e2e import terminal as terminals
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.inventories import CrontabTree, inventory_of
from tests.support.job_api import operate, request, run_job, status_of
from tests.support.polling import until

pytestmark = [pytest.mark.stage("timing"), pytest.mark.xdist_group("job-commands"), pytest.mark.timeout(180)]
CRONTAB = r"""LEADER_SOCKET={socket}
PATH={bin}:/usr/bin:/bin
GREETING=hello
@yearly {user} cd /usr && leader once report -c 'echo $GREETING $PWD 5\% $LEADER_STATE_DIR; cat'%one%two
@yearly {user} env -i {bin}/leader once hidden --socket {socket} -- false >/dev/null 2>&1 || true
@yearly {user} leader once slow --overlap skip --stop-on-loss -c 'echo started; exec sleep 60'
@yearly {user} leader once dump -c 'trap "exit 7" INT; echo ready; while sleep 0.1; do :; done'
SHELL={bin}/leader-once
@yearly {user} LEADER_JOB=backup; echo ready; exec sleep 600
@yearly {user} LEADER_JOB=upload LEADER_RETRIES=1 LEADER_RETRY_DELAY=1h; exit 3
@yearly {user} printf '\033[2J\033[31m\377\033['
"""
GENERATED = job_name_for_line(current_user(), "default", rb"printf '\033[2J\033[31m\377\033['")
NOBODY, DAEMON = 65_534, 1


@pytest.fixture(scope="module")
def agents() -> Iterator[Cluster]:
    """One agent with the crontab. With a shorter lease, a stall would stop the job `slow`."""
    with quorum_of(1) as quorum, short_directory() as directory:
        directory.chmod(0o755)
        jobs = '[jobs]\nkeep_output = true\nusers = ["nobody", "daemon"]'
        cluster = Cluster(directory, Settings(quorum.urls, "10s", more=jobs), "a")
        node = cluster.nodes["a"]
        tree = CrontabTree(node.directory / "root")
        tree.write(CRONTAB.format(socket=node.socket, bin=Path(sys.executable).parent, user=current_user()))
        node.environment["LEADER_CRON_ROOT"] = str(tree.root)
        with cluster:
            inventory_of(node)
            yield cluster


@pytest.fixture
def leader(agents: Cluster) -> Node:
    """Return the node once it leads."""
    return agents.settle(instances=1)


def on_terminal(node: Node, *arguments: str) -> str:
    """Run a command that must succeed, and return the text on its terminal."""
    screen, terminal = pty.openpty()
    with os.fdopen(screen, "rb", 0) as reader, os.fdopen(terminal, "wb", 0) as writer:
        environment = node.base_environment() | node.environment
        subprocess.run(node.command(*arguments), env=environment, stdout=writer, stderr=writer, check=True)
        writer.write(b"\0")
        return b"".join(iter(lambda: reader.read(1), b"\0")).decode()


def test_manual_run_gets_cron_environment_and_input(leader: Node) -> None:
    """A scheduled run within the gap does not suppress it."""
    run_job(leader, "report", 1, gap_ms=45_000)
    result = leader.run("job", "run", "report")
    assert (result.code, result.output) == (0, "hello /usr 5%\none\ntwo\n"), result.stderr
    assert status_of(leader, "report")["failure"] is None


def test_crontab_line_cannot_hide_manual_run_or_its_failure(leader: Node) -> None:
    """This one clears the environment, and discards the output and the exit code."""
    assert leader.run("job", "run", "hidden").code == 1
    assert [run["manual"] for run in status_of(leader, "hidden")["runs"]] == [True]


def test_manual_run_respects_overlap_and_stops_on_sigterm(leader: Node, tmp_path: Path) -> None:
    """The signal reaches the job, although it has its own session."""
    (output := tmp_path / "output").touch()
    first = leader.begin("job", "run", "slow", output=output)
    until(lambda: "started" in output.read_text(), "the job starts")
    second = leader.run("job", "run", "slow")
    assert (second.code, f"it is running on {leader}" in second.stderr) == (75, True)
    assert "still active" in on_terminal(leader, "once", "slow", "--overlap", "skip", "--", "false")
    forced = on_terminal(leader, "once", "slow", "--force", "--overlap", "skip", "--", "false")
    assert f"last seen running on {leader}" in forced
    os.kill(first.pid, signal.SIGTERM)
    assert first.wait(30) == 143
    until(lambda: not status_of(leader, "slow")["running"], "the job ends")
    assert has_problem(leader, "slow")


def press_ctrl_c(node: Node, prompt: str, *arguments: str) -> int:
    """Run a command on a terminal, press Ctrl-C once it shows `prompt`, and return its exit code."""
    command = ["env", "--default-signal=INT", *node.command(*arguments)]
    with terminals.on_terminal(command, node.base_environment() | node.environment) as terminal:
        terminal.shows(prompt)
        terminal.press(terminals.INTERRUPT)
        return terminal.ends()


def has_problem(node: Node, job: str) -> bool:
    """Return whether the agent lists a problem of the job."""
    return any(problem["job"] == job for problem in request(node, "/v1/problems")[1]["problems"])


@pytest.mark.parametrize(
    ("job", "prompt", "code"), [("backup", "ready", 130), ("dump", "ready", 7), ("upload", "retrying", 3)]
)
def test_ctrl_c_of_manual_run_is_no_failure_and_dismisses_none(
    leader: Node, job: str, prompt: str, code: int
) -> None:
    """The command dies of the signal, handles it, or is waiting for its retry."""
    assert press_ctrl_c(leader, prompt, "job", "run", job) == code
    assert not has_problem(leader, job)
    assert status_of(leader, job)["recent"] == ["stopped"]
    assert "ctrl-c" in leader.run("jobs", job).output

    run_job(leader, job, 9, b"no such table")
    assert press_ctrl_c(leader, prompt, "job", "run", job) == code
    assert has_problem(leader, job)
    assert status_of(leader, job)["failure"]["code"] == 9
    logs = operate(leader, job, "logs")
    assert (logs["text"], logs["is_last_failure"]) == ("no such table", True)


@pytest.mark.parametrize(("job", "options"), [("by-hand", ["--manual"]), ("scheduled", [])])
def test_ctrl_c_of_once_is_a_failure_unless_the_run_is_manual(
    leader: Node, job: str, options: list[str]
) -> None:
    """Here the command has the terminal, so its guard gets no signal."""
    assert press_ctrl_c(leader, "ready", "once", job, *options, "-c", "echo ready; exec sleep 600") == 130
    assert has_problem(leader, job) == (not options)


def test_manual_run_that_exits_130_without_ctrl_c_is_a_failure(leader: Node) -> None:
    """Without a terminal, only a signal to the guard counts."""
    assert leader.run("once", "own-code", "--manual", "-c", "exit 130").code == 130
    assert has_problem(leader, "own-code")


def test_disabled_job_can_be_run_manually(leader: Node) -> None:
    """Its escape sequences do not reach the terminal."""
    disabled = leader.run("job", "disable", GENERATED, "--for", "1h", "--reason", "Umzug für 🙂")
    assert (disabled.code, disabled.stderr) == (0, "")
    assert status_of(leader, GENERATED)["disabled"]["reason"] == "Umzug für 🙂"
    assert "\\x1b[2J\\xff\\x1b[" in on_terminal(leader, "job", "run", GENERATED)
    assert "is enabled" in leader.run("job", "enable", GENERATED).output


def test_once_explains_skip_only_on_terminal(leader: Node) -> None:
    """Cron would mail the message from every node. A job keeps its terminal despite keep_output."""
    call = "once", "repeat", "-c", "test -t 1 && test -t 2"
    assert on_terminal(leader, *call) == ""
    assert "within the gap of 45s" in on_terminal(leader, *call)
    assert leader.run(*call).stderr == ""
    operate(leader, "repeat", "disable")
    assert "it is disabled" in on_terminal(leader, "once", "repeat", "--gap", "0s", "--", "false")


@pytest.mark.needs("root", "curl")
def test_only_operators_change_jobs_and_job_user_can_read_output(leader: Node) -> None:
    """Other users and web pages get nothing."""

    def post(uid: int, action: str, body: str = "{}", *options: str) -> int:
        command = ["curl", "-so", "/dev/null", "-w", "%{http_code}", "--unix-socket", str(leader.socket)]
        command += ["-d", body, *options, f"http://localhost/v1/jobs/private/{action}"]
        return int(subprocess.check_output(command, user=uid, group=uid, extra_groups=()))

    assert post(NOBODY, "end", '{"nonce": "n", "state": "failed", "output": "c2VjcmV0"}') == 200
    assert [post(uid, "logs") for uid in (0, NOBODY, DAEMON)] == [200, 200, 403]
    assert post(0, "logs", "{}", "-H", "Origin: http://localhost") == 403
    assert {post(NOBODY, action) for action in ("disable", "enable", "clear")} == {403}
    public = f"{status_of(leader, 'private')} {leader.status()} {leader.log()}"
    assert not any(text in public for text in ("secret", "c2VjcmV0"))


def test_library_reports_its_result_after_the_agent_restarts(leader: Node) -> None:
    """The block has long returned by then."""
    with leader.client(10).once("library") as tick:
        assert tick is not None
        leader.kill()
    leader.start()
    inventory_of(leader)  # the other tests need it
    until(lambda: status_of(leader, "library").get("recent") == ["done"], "the result arrives")


@pytest.mark.parametrize(
    ("name", "mode"), [("/etc/other", 0o600), ("/etc/cron.d/../other", 0o600), ("/etc/cron.d/jobs", 0o666)]
)
def test_manual_run_rejects_file_that_cron_does_not_load(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, mode: int
) -> None:
    """The file name that the agent reports is not trusted."""
    CrontabTree(tmp_path).write("@daily root leader once report -- true\n", name, mode)
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    with pytest.raises(Refused, match="does not load"):
        read_job_lines(name, JobStatus("report"))


@pytest.mark.parametrize(("options", "path"), [("-f", "/usr/bin:/bin"), ("-f -P", "/opt/bin")])
def test_manual_run_path_depends_on_cron_options(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, options: str, path: str
) -> None:
    """Ubuntu starts cron with -P, so jobs get the PATH in /etc/environment."""
    tree = CrontabTree(tmp_path)
    for directory in ("etc/pam.d", "lib/systemd/system"):
        (tmp_path / directory).mkdir(parents=True)
    tree.write("@daily root leader once report -- true\n")
    tree.write("session required pam_env.so\n", "/etc/pam.d/cron")
    tree.write('PATH="/opt/bin"\n', "/etc/environment")
    tree.write(f"[Service]\nExecStart=/usr/sbin/cron {options}\n", "/lib/systemd/system/cron.service")
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    (line,) = read_job_lines("/etc/cron.d/jobs", JobStatus("report"))
    assert cron_environment(replace(line, cron=DEBIAN), pwd.getpwuid(0))["PATH"] == path
