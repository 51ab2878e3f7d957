"""`leader job`, and the messages of `leader once` on a terminal."""

import json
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

from leader.cron.dialects import DEBIAN
from leader.cron.execution.job_context import cron_environment
from leader.cron.job_lines import read_job_lines
from leader.errors import Refused
from leader.jobs.crontab_shell import current_user
from leader.jobs.line_name import job_name_for_line
from leader.model.job_status import JobStatus
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.inventories import CrontabTree, inventory_of
from tests.support.job_api import operate, run_job, status_of
from tests.support.polling import until
from tests.support.schemas import check

pytestmark = [pytest.mark.xdist_group("job-commands"), pytest.mark.timeout(180)]
CRONTAB = r"""LEADER_SOCKET={socket}
PATH={bin}:/usr/bin:/bin
GREETING=hello
@yearly {user} cd /usr && leader once report -c 'echo $GREETING $PWD 5\% $LEADER_STATE_DIR; cat'%one%two
@yearly {user} env -i {bin}/leader once hidden --socket {socket} -- false >/dev/null 2>&1 || true
@yearly {user} leader once twice -- echo first
@monthly {user} leader once twice -- echo second
@yearly {user} leader once left -- true && leader once right -- true
@yearly {user} leader once slow --overlap skip --stop-on-loss -c 'echo started; exec sleep 60'
@yearly {user} false && leader once never -- true
@yearly {user} leader is-leader && true
@yearly {user} leader once percent -- date +%F
SHELL={bin}/leader-once
@yearly {user} printf '\033[2J\377'
"""
GENERATED = job_name_for_line(current_user(), "default", rb"printf '\033[2J\377'")
PLAIN = job_name_for_line(current_user(), "default", b"leader is-leader && true")


@pytest.fixture(scope="module")
def agents() -> Iterator[Cluster]:
    """Two agents with the same crontab. With a shorter lease, a stall would stop the job `slow`."""
    with quorum_of(1) as quorum, short_directory() as directory:
        cluster = Cluster(directory, Settings(quorum.urls, "10s", more="[jobs]\nkeep_output = true"), "ab")
        for node in cluster.nodes.values():
            tree = CrontabTree(node.directory / "root")
            tree.write(
                CRONTAB.format(socket=node.socket, bin=Path(sys.executable).parent, user=current_user())
            )
            node.environment["LEADER_CRON_ROOT"] = str(tree.root)
        with cluster:
            for node in cluster.nodes.values():
                inventory_of(node)
            yield cluster


@pytest.fixture
def leader(agents: Cluster) -> Node:
    """Return the leader, once the follower knows it."""
    return agents.settle(instances=1)


def on_terminal(node: Node, *arguments: str) -> str:
    """Run a command that must succeed, and return the text on its terminal."""
    screen, terminal = pty.openpty()
    with os.fdopen(screen, "rb", 0) as reader, os.fdopen(terminal, "wb", 0) as writer:
        environment = node.base_environment() | node.environment
        subprocess.run(node.command(*arguments), env=environment, stdout=writer, stderr=writer, check=True)
        writer.write(b"\0")
        return b"".join(iter(lambda: reader.read(1), b"\0")).decode()


def test_job_failure_is_read_and_cleared_on_follower(agents: Cluster, leader: Node) -> None:
    """A manual run is referred to the leader."""
    (follower,) = agents.others(leader)
    leader.run("once", "backup", "-c", r"printf '\033[31mdisk full' >&2; exit 3")
    until(lambda: status_of(follower, "backup").get("has_output"), "the output arrives")
    logs = follower.run("job", "logs", "backup")
    assert (logs.code, logs.output) == (0, "\\x1b[31mdisk full\n")
    assert f"backup failed on {leader} with exit code 3" in logs.stderr
    check(json.loads(follower.run("job", "logs", "backup", "--json").output), "job-status", "output")
    assert "is cleared" in follower.run("job", "clear", "backup").output
    assert "did you mean backup" in follower.run("job", "logs", "bakcup").stderr
    referral = follower.run("job", "run", "report").stderr
    assert f"{leader} leads default, so run this there: leader job run report" in referral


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


def test_line_option_selects_one_of_several_crontab_lines(leader: Node) -> None:
    """The location is the one that the error message lists."""
    assert leader.run("job", "run", "twice", "--line", "/etc/cron.d/jobs:7").output == "second\n"


def test_manual_run_respects_overlap_and_stops_on_sigterm(leader: Node, tmp_path: Path) -> None:
    """The signal reaches the job, although it has its own session."""
    (output := tmp_path / "output").touch()
    first = leader.begin("job", "run", "slow", output=output)
    until(lambda: "started" in output.read_text(), "the job starts")
    second = leader.run("job", "run", "slow")
    assert (second.code, f"it is running on {leader}" in second.stderr) == (75, True)
    assert "still active" in on_terminal(leader, "once", "slow", "--overlap", "skip", "--", "false")
    os.kill(first.pid, signal.SIGTERM)
    assert first.wait(30) == 143
    until(lambda: not status_of(leader, "slow")["running"], "the job ends")


def test_disabled_job_can_be_run_manually(leader: Node) -> None:
    """Its escape sequences do not reach the terminal."""
    disabled = leader.run("job", "disable", GENERATED, "--for", "1h", "--reason", "Umzug für 🙂")
    assert f"LEADER_JOB={GENERATED}" in disabled.stderr
    assert status_of(leader, GENERATED)["disabled"]["reason"] == "Umzug für 🙂"
    assert "\\x1b[2J\\xff" in on_terminal(leader, "job", "run", GENERATED)
    assert "is enabled" in leader.run("job", "enable", GENERATED).output


def test_once_explains_skip_only_on_terminal(leader: Node) -> None:
    """Cron would mail the message from every node. A job keeps its terminal despite keep_output."""
    assert on_terminal(leader, "once", "repeat", "-c", "test -t 1 && test -t 2") == ""
    assert "within the gap of 45s" in on_terminal(leader, "once", "repeat", "--", "false")
    assert leader.run("once", "repeat", "--", "false").stderr == ""
    operate(leader, "repeat", "disable")
    assert "it is disabled" in on_terminal(leader, "once", "repeat", "--gap", "0s", "--", "false")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (("disable", "rep ort"), 2, "did you mean report"),
        (("run", ""), 2, "there is no job"),
        (("clear", "report", "--election", "other"), 2, "it is in default"),
        (("disable", "report", "--for", "0s"), 2, "--for is zero"),
        (("run", "twice"), 2, "/etc/cron.d/jobs:6, /etc/cron.d/jobs:7"),
        (("run", "right"), 2, "also runs left"),
        (("run", PLAIN), 1, "is-leader"),
        (("run", "percent"), 1, "leader doctor"),
        (("run", "never"), 75, "without starting never"),
    ],
)
def test_job_command_errors_have_exit_code_and_explanation(
    leader: Node, arguments: tuple[str, ...], code: int, message: str
) -> None:
    """No job runs."""
    result = leader.run("job", *arguments)
    assert (result.code, result.output) == (code, "")
    assert message in result.stderr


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
