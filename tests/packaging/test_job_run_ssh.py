"""`leader job run --ssh` between two machines with the package, sshd and sudo."""

from collections.abc import Iterator
from contextlib import AbstractContextManager
from pathlib import Path

import pytest

from leader.api.job_control import fetch_job_status
from tests.e2e.released import PREVIOUS_VERSION
from tests.e2e.terminal import INTERRUPT, Terminal, on_terminal
from tests.packaging.bare import ADDRESSES
from tests.packaging.installation import install, wait_for_leader
from tests.packaging.machine import Machine
from tests.packaging.released import released_package
from tests.packaging.ssh_cluster import client_of, leader_and_follower, type_on
from tests.support.pages import blocks
from tests.support.polling import until

pytestmark = [
    pytest.mark.xdist_group("packages-job-run-ssh"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "ip", "cron", "ssh", "sshd", "sudo"),
    pytest.mark.timeout(400),
]
CRONTAB = """\
@yearly www-data leader is-leader && id -un >&2 && hostname && exit 7
SHELL=/usr/bin/leader-once
@yearly app LEADER_JOB=report; echo "$(id -un) on $(hostname)"; echo warning >&2; exit 7
@yearly app LEADER_JOB=-dash; echo dash ran
@yearly app LEADER_JOB=long; trap 'sleep 1; exit 9' INT; echo ready; while sleep 0.1; do :; done
@yearly app LEADER_JOB=unclear; echo started >> starts; exit 255
"""
CARELESS_SSH_CONFIG = """\
StrictHostKeyChecking no
ForwardAgent yes
RemoteForward /run/forwarded.sock /run/unused.sock
RemoteCommand false
RequestTTY no
"""
PREPARE_LEADER = """
set -e
useradd --no-user-group asked
echo asked:sesame | chpasswd
echo 'asked ALL=(ALL) /usr/bin/leader' > /etc/sudoers.d/asked
echo 'root ALL=(ALL) !ALL' > /etc/sudoers.d/root
echo 'echo "agent=$SSH_AUTH_SOCK" > /run/last-login' > /root/.ssh/rc
"""
"""Neither root nor app may use sudo. The user deploy may, and asked needs a password for it."""


@pytest.fixture(scope="module")
def nodes(deb: Path) -> Iterator[tuple[Machine, Machine]]:
    """Boot the leader web1, and the follower web2, which knows its host key."""
    with leader_and_follower(deb, ["app"], CRONTAB) as (leader, follower):
        leader.do(PREPARE_LEADER)
        follower.do(f"echo {ADDRESSES[0]} web1 web1-unknown >> /etc/hosts")
        follower.write("/root/.ssh/known_hosts", f"web1 {leader.do('cat /run/host_key.pub')}\n")
        follower.write("/root/.ssh/config", CARELESS_SSH_CONFIG)
        yield leader, follower


@pytest.fixture
def leader(nodes: tuple[Machine, Machine]) -> Machine:
    """Return web1."""
    return nodes[0]


@pytest.fixture
def follower(nodes: tuple[Machine, Machine]) -> Machine:
    """Return web2, once it sees the leader."""
    nodes[1].do("leader wait --any --timeout 50s")
    return nodes[1]


def terminal_on(node: Machine, line: str) -> AbstractContextManager[Terminal]:
    """Run a shell line as root on a terminal, with its files and network from that machine."""
    # Without --pid, nsenter leaves no parent process, which Ctrl-C would kill.
    enter = ["nsenter", "--target", str(node.first), "--mount", "--net", "--uts", "--root", "--wd"]
    shell = ["env", "--default-signal=INT", "bash", "-c", f"trap : INT; {line}; exit $PIPESTATUS"]
    return on_terminal([*enter, *shell], {"PATH": "/usr/bin:/bin"})


def last_state(node: Machine, job: str) -> str:
    """Return the state of a job's latest run."""
    (status,) = fetch_job_status(client_of(node), job).jobs
    return max(status.runs, key=lambda run: run.started_ms).state


@pytest.mark.parametrize("destination", ["{}", "app@{}", "ssh://deploy@{}:22", "root@web1"])
def test_job_runs_on_the_leader_with_sudo_only_for_another_user(follower: Machine, destination: str) -> None:
    """The caller gets both streams and the exit code."""
    result = follower.run(f"leader job run report --ssh {destination}")
    assert result.code == 7, result
    assert {"app on web1", "warning"} <= set(result.output.splitlines())
    assert result.stderr.startswith(f"leader: connecting to {destination.format('web1')},")


def test_plain_line_of_an_unpermitted_user_runs_on_the_leader(leader: Machine, follower: Machine) -> None:
    """Its exit code is recorded on any kernel."""
    result = follower.run("leader job run id --ssh deploy@{}")
    assert (result.code, {"www-data", "web1"} <= set(result.output.splitlines())) == (7, True), result
    assert last_state(leader, "id") == "failed"


def test_sudo_asks_for_a_password_only_on_a_terminal(follower: Machine) -> None:
    """A script would hang at the prompt."""
    command = "leader job run report --ssh asked@{}"
    refused = follower.run(command)
    assert (refused.code, "password is required" in refused.output) == (1, True), refused
    with terminal_on(follower, command) as terminal:
        terminal.shows("password for asked")
        terminal.press(b"sesame\n")
        assert terminal.ends() == 7


def test_piped_run_prints_no_carriage_return_and_leaves_the_input(follower: Machine) -> None:
    """The job's name also begins with a dash."""
    output = follower.do(
        "echo next | { leader job run --ssh deploy@{} -- -dash | cat -v; sed s/^/unread-/; }"
    )
    assert {"dash ran", "unread-next"} <= set(output.splitlines())


def test_unwritable_output_turns_success_into_an_error(follower: Machine) -> None:
    """A local manual run does the same."""
    result = follower.run("leader job run --ssh {} -- -dash > /dev/full")
    assert (result.code, "output cannot be written" in result.stderr) == (1, True), result


@pytest.mark.parametrize("rest", ["root@{}", "deploy@{}", "deploy@{} | cat", "app@{} < /dev/null"])
def test_ctrl_c_stops_the_remote_job(leader: Machine, follower: Machine, rest: str) -> None:
    """The job finishes its cleanup, and the run is no failure."""
    with terminal_on(follower, f"leader job run long --ssh {rest}") as terminal:
        terminal.shows("ready")
        terminal.press(INTERRUPT)
        assert terminal.ends() == 9
    assert last_state(leader, "long") == "stopped"


@pytest.mark.parametrize("login", ["root", "deploy"])
def test_sigterm_closes_the_connection_and_ends_the_job(
    leader: Machine, follower: Machine, login: str
) -> None:
    """The caller does not learn the result."""
    result = follower.run(
        f": > /run/output; leader job run long --ssh {login}@{{}} >> /run/output & "
        "until grep -q ready /run/output; do sleep 0.1; done; kill $!; wait $!"
    )
    assert (result.code, "may have started" in result.stderr) == (255, True), result
    until(lambda: last_state(leader, "long") != "running", "the job ends")


def test_exit_code_255_is_explained_and_not_retried(leader: Machine, follower: Machine) -> None:
    """The caller cannot tell the job's 255 from that of ssh."""
    result = follower.run("leader job run unclear --ssh {}")
    assert (result.code, "may have started" in result.stderr) == (255, True), result
    assert leader.do("cat /home/app/starts") == "started"


def test_unknown_host_key_is_refused_despite_ssh_config(follower: Machine) -> None:
    """The destination precedes the error of ssh."""
    result = follower.run("leader job run report --ssh {}-unknown")
    assert (result.code, result.output) == (255, "")
    assert result.stderr.index("connecting to web1-unknown") < result.stderr.index("verification failed")


def test_nothing_is_forwarded_despite_ssh_config(leader: Machine, follower: Machine) -> None:
    """A plain login, for comparison, forwards the agent and the socket."""

    def forwarded_by(command: str) -> tuple[bool, bool]:
        leader.do("rm -f /run/forwarded.sock /run/last-login")
        follower.run(f"ssh-agent {command}")
        return leader.do("cat /run/last-login") != "agent=", leader.succeeds("test -e /run/forwarded.sock")

    assert forwarded_by("ssh web1") == (True, True)
    assert forwarded_by("leader job run report --ssh {}") == (False, False)


@pytest.fixture
def _default_ssh_config(leader: Machine, follower: Machine) -> Iterator[None]:
    """Use the client's defaults, and restore the authorized keys afterwards."""
    keys = leader.do("cat /etc/ssh/test_keys")
    follower.write("/root/.ssh/config", "")
    yield
    follower.write("/root/.ssh/config", CARELESS_SSH_CONFIG)
    leader.write("/etc/ssh/test_keys", f"{keys}\n")


@pytest.mark.usefixtures("_default_ssh_config")
def test_status_over_ssh_has_its_verdict_only_with_a_remote_terminal(follower: Machine) -> None:
    """A local terminal is not enough."""
    (command,) = blocks("sh", "Over SSH")
    follower.run("leader job run report --ssh {}")
    assert "report failed on web1" in type_on(follower, command)
    assert "report failed on web1" not in type_on(follower, command.replace(" -t", ""))


@pytest.mark.usefixtures("_default_ssh_config")
@pytest.mark.parametrize(("options", "code"), [("restrict", 255), ("no-pty", 255), ("restrict,pty", 7)])
def test_manual_run_needs_a_key_that_permits_a_terminal(
    leader: Machine, follower: Machine, options: str, code: int
) -> None:
    """So does `ssh -t`. A change of the configuration works with any of these keys."""
    leader.do(f"sed -i 's/^/{options} /' /etc/ssh/test_keys")
    result = follower.run("leader job run report --ssh {}")
    assert result.code == code, result
    (command,) = blocks("sh", "Over SSH")
    for output in (result.stderr, type_on(follower, f"{command.strip()} || true")):
        assert ("PTY allocation request failed" in output) == (code == 255), output
    assert "web1" in follower.do("leader config set jobs.users app --ssh web1")


def test_leader_runs_the_job_without_ssh(leader: Machine) -> None:
    """So the streams stay separate."""
    result = leader.run("leader job run report --ssh guest@{}")
    assert (result.code, result.output) == (7, "app on web1\n")


def test_job_runs_on_a_leader_of_the_previous_release(
    leader: Machine, follower: Machine, deb: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    """The remote command has only released options."""
    install(leader, released_package(deb, tmp_path_factory))
    try:
        wait_for_leader(leader, PREVIOUS_VERSION)
        options = "--election default --line /etc/cron.d/jobs:4 --ssh deploy@{}"
        assert "dash ran" in follower.do(f"leader job run {options} -- -dash")
    finally:
        install(leader, deb)
        wait_for_leader(leader)
