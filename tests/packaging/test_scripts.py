"""The packages' shell scripts: static checks, and their treatment of the service account without systemd.

The scripts run from the source tree, on a node with its own /etc, /var, /run, /usr/lib and processes.
"""

import signal
from collections.abc import Iterator

import pytest

from tests.e2e.installed import PROJECT, run
from tests.support.shell import Shell, network, shells

needs_node = pytest.mark.needs("root", "unshare", "nsenter", "ip", "setpriv", "useradd")
TEMPLATES = PROJECT / "packaging/package"
SIGNALS = {
    "deb/postinst configure": signal.SIGHUP,
    "deb/prerm remove": signal.SIGTERM,
    "rpm/posttrans": signal.SIGHUP,
    "rpm/preun 0": signal.SIGTERM,
}
"""The scripts that look for the agent, and the signal that each sends to it."""
AGENT = "/usr/lib/leader/bin/leader-python agent"
LOCK = "/run/leader/lock"
PREPARATION = """
set +m
. ./functions.sh
create_user
install -d -o leader -g leader /run/leader /var/lib/leader
mkfifo -m 666 /run/started
mkdir /mnt/lib /mnt/lib-work
mount -t overlay -o lowerdir=/usr/lib,upperdir=/mnt/lib,workdir=/mnt/lib-work overlay /usr/lib &&
    install -D /bin/true /usr/lib/leader/base/bin/python3.15 &&
    mkdir /usr/lib/leader/base/lib /usr/lib/leader/dist-packages /usr/lib/leader/bin &&
    ln -s ../base/bin/python /usr/lib/leader/bin/python
"""


@pytest.fixture
def node() -> Iterator[Shell]:
    """A node with the service account and its directories."""
    with network(["10.0.0.11"]) as keeper, shells(keeper, ["a"], TEMPLATES) as (shell,):
        output_of(shell, PREPARATION)
        yield shell


def output_of(node: Shell, commands: str) -> str:
    """Run commands that must succeed, and return their output."""
    output, code = node.run(commands)
    assert code == 0, (commands, output)
    return output.strip()


def as_user(user: str) -> str:
    """Return the prefix that runs a command as `user`."""
    return f"setpriv --reuid {user} --regid $(id -g {user}) --clear-groups"


def run_script(node: Shell, call: str) -> str:
    """Run a package script that must succeed in time, and return its output."""
    kind, _, command = call.partition("/")
    return output_of(node, f"(cd {kind} && timeout 20 sh {command} </dev/null)")


def start_process(node: Shell, user: str, arguments: str, first_command: str = ":") -> int:
    """Start an idle process whose command line ends with `arguments`, and return its ID."""
    script = f"{first_command}; echo $$ >/run/started; sleep 600; :"
    return int(output_of(node, f"{as_user(user)} sh -c '{script}' {arguments} & cat /run/started"))


def fatal_signal(node: Shell, pid: int) -> int:
    """Kill a process, and return the signal that ended it. That is SIGKILL unless it got an earlier one."""
    return node.run(f"kill -KILL {pid}; wait {pid}").code - 128


@pytest.mark.needs("shellcheck")
def test_shellcheck_passes() -> None:
    """For the launchers, the package scripts and their shared functions."""
    files = [path for path in (PROJECT / "packaging").rglob("*") if path.is_file()]
    scripts = [str(path) for path in files if path.read_bytes().startswith(b"#!/bin/sh")]
    run(["shellcheck", "--external-sources", "--check-sourced", "--source-path=SCRIPTDIR", *scripts])


@needs_node
@pytest.mark.parametrize(
    ("directory", "user", "arguments", "is_signalled"),
    [
        ("-o leader", "leader", AGENT, True),
        ("-o nobody", "nobody", AGENT, True),
        ("-o root", "root", AGENT, True),
        ("-o root -g leader -m 775", "leader", AGENT, True),
        ("-o root -g leader -m 775", "root", AGENT, False),
        ("-o leader", "root", AGENT, False),
        ("-o leader", "nobody", AGENT, False),
        ("-o leader", "root", "/usr/lib/leader/bin/leader-python wait", False),
        ("-o root", "root", "/usr/lib/leader/bin/leader-python wait", False),
        ("-o leader", "leader", "/opt/venv/bin/leader-python agent", False),
    ],
)
def test_scripts_signal_only_a_packaged_agent_of_the_user_who_controls_the_lock_file(
    node: Shell, directory: str, user: str, arguments: str, *, is_signalled: bool
) -> None:
    """`directory` has the options that create the runtime directory. The lock file names the process."""
    output_of(node, f"install -d {directory} /run/leader")
    for call, number in SIGNALS.items():
        pid = start_process(node, user, arguments)
        output_of(node, f"echo {pid} >{LOCK}")
        run_script(node, call)
        assert fatal_signal(node, pid) == (number if is_signalled else signal.SIGKILL), call


@needs_node
@pytest.mark.parametrize(
    "command",
    [
        f"echo self >{LOCK}",
        f"echo -1 >{LOCK}",
        f"echo ../proc/$0 >{LOCK}",
        f"truncate -s 1T {LOCK}",
        f"mkfifo {LOCK}",
        f"mkdir {LOCK}",
        f"ln -s /dev/zero {LOCK}",
        f"ln -s /run/private {LOCK}",
    ],
)
def test_scripts_ignore_a_lock_file_that_is_not_a_process_id(node: Shell, command: str) -> None:
    """They neither hang nor fail. Only root can read /run/private, which has the agent's process ID."""
    pid = start_process(node, "leader", AGENT)
    output_of(node, f"(umask 077; echo {pid} >/run/private); {as_user('leader')} sh -c '{command}' {pid}")
    for call in SIGNALS:
        run_script(node, call)
    assert fatal_signal(node, pid) == signal.SIGKILL


@needs_node
def test_agent_that_ignores_sigterm_blocks_neither_removal_nor_purge(node: Shell) -> None:
    """The output names the process, and the account stays for as long as it is in use."""
    pid = start_process(node, "leader", AGENT, f'trap "" TERM; echo $$ >{LOCK}')
    stop = "timeout 20 sh -ec '. ./functions.sh; STOP_TIMEOUT_S=1; stop_services'"
    assert f"kill -KILL {pid}" in output_of(node, stop)
    assert "used by process" in run_script(node, "deb/postrm purge")
    assert node.run("getent passwd leader && test ! -e /run/leader").code == 0


@needs_node
def test_scripts_follow_no_link_in_the_directories_of_the_service_account(node: Shell) -> None:
    """Root's files keep their owner, mode, size and time through an upgrade, a removal and a purge."""
    output_of(node, "mkdir /etc/private; echo secret >/etc/private/file")
    for directory in ("/run/leader", "/var/lib/leader"):
        links = {"leader.sock.leases": "/etc/private"} | dict.fromkeys(
            ("lock", "terms.json"), "/etc/private/file"
        )
        for name, target in links.items():
            output_of(node, f"{as_user('leader')} ln -s {target} {directory}/{name}")
    listing = "stat -c '%n %U %G %a %s %z' /etc/private /etc/private/*"
    before = output_of(node, listing)
    for call in (*SIGNALS, "rpm/postun 0", "deb/postrm purge"):
        assert "secret" not in run_script(node, call)
    assert output_of(node, listing) == before
    assert node.run("getent passwd leader || test -e /run/leader || test -e /var/lib/leader").code == 1
