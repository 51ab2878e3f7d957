"""`leader setup` on bare machines: larger clusters, existing servers, interrupted runs and errors."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.chaos.clocks import WallClock, compiled_shim
from tests.packaging.bare import ADDRESSES, bare_machines, join, token_of
from tests.packaging.cluster_setup import INSTALL, leader_of, set_up
from tests.packaging.installed import COMPILE_TIMEOUT_S
from tests.packaging.machine import SHARED, Machine
from tests.support.pages import blocks
from tests.support.polling import until

pytestmark = [
    pytest.mark.needs("root", "ip", "nsenter", "openssl", "redis-check-rdb", "systemctl", "unshare"),
    pytest.mark.timeout(300),
]
on_a_pair = pytest.mark.xdist_group("packages-pair")
FILES = ("password", "server.pem", "leader.toml")
STEPS = (*(f"[ -e /etc/leader/{file} ]" for file in FILES), "systemctl --quiet is-active leader-redis")
KILL_AFTER_STEP = """
leader setup {words} &
until {step} || ! kill -0 $!; do :; done
kill -KILL $!
wait $! || true
"""
TWO_YEARS_S = 2 * 365 * 24 * 3600


def reinstall(node: Machine) -> None:
    """Leave the cluster by purging and reinstalling the package, as the error messages advise."""
    node.do(f"apt-get purge -q -y leader; {INSTALL}", within_s=COMPILE_TIMEOUT_S)


def test_five_server_cluster_accepts_late_and_replacement_machines(deb: Path, bytecode: Path) -> None:
    """Four of five servers elect a leader. A replacement at a dead machine's address joins normally."""
    with bare_machines(deb, ADDRESSES, bytecode=bytecode) as nodes:
        token = set_up(nodes[:4], servers=5)
        until(lambda: leader_of(nodes[:4]), "a node leads")
        last = nodes[4]
        last.do(INSTALL)
        assert "5 of 5 Redis servers answer." in join(last, token)
        last.do("systemctl kill --signal=KILL leader leader-redis")
        reinstall(last)
        assert "5 of 5 Redis servers answer." in join(last, token)


def test_fourth_machine_runs_only_an_agent_and_secrets_stay_private(deb: Path, bytecode: Path) -> None:
    """Other users cannot read the files, and no command line or log contains the password or token."""
    with bare_machines(deb, ADDRESSES[:4], bytecode=bytecode) as nodes:
        token = set_up(nodes, servers=3)
        until(lambda: leader_of(nodes), "a node leads")
        assert nodes[3].run("systemctl is-active leader leader-redis").output.split() == [
            "active",
            "inactive",
        ]
        for node in nodes:
            password = node.do("cat /etc/leader/password")
            for file in FILES:
                assert not node.succeeds(f"cat /etc/leader/{file}", user="nobody")
            seen = node.do("cat /proc/[0-9]*/cmdline /var/log/*.log | tr '\\0' ' '")
            assert "leader-python agent" in seen
            assert password not in seen
            assert token not in seen


def test_shutdown_hands_over_leadership_before_local_redis_stops(deb: Path, bytecode: Path) -> None:
    """The other nodes need not wait for the lease to expire."""
    with bare_machines(deb, bytecode=bytecode) as nodes:
        set_up(nodes, servers=3)
        first = until(lambda: leader_of(nodes), "a node leads")
        others = [node for node in nodes if node is not first]
        for node in others:
            node.do("leader wait --any --timeout 30s")
        first.run("systemctl poweroff")
        successor = until(lambda: leader_of(others), "another node takes over")
        until(lambda: "it was released" in successor.run("leader history").output, "the release is recorded")


def test_setup_uses_existing_redis_servers(deb: Path, bytecode: Path) -> None:
    """Setup checks the servers before it writes any file, and reads the password from standard input."""
    with bare_machines(deb, bytecode=bytecode) as nodes:
        urls = " ".join(f"redis://{address}" for address in ADDRESSES[:3])
        for node, address in zip(nodes, ADDRESSES, strict=False):
            node.do(INSTALL)
            server = f"--bind {address} --requirepass sesame --save '' --daemonize yes"
            node.do(f"ln -s /usr/bin/redis-check-rdb /run/redis-server; /run/redis-server {server}")
        first = nodes[0]
        assert "password" in first.run(f"echo wrong | leader setup {urls}").stderr
        assert first.do("ls /etc/leader") == ""
        assert "3 of 3 Redis servers answer." in first.do(f"echo sesame | leader setup {urls}")
        join(nodes[1], token_of(first))
        until(lambda: leader_of(nodes[:2]), "a node leads")
        assert first.run("systemctl is-active leader-redis").output == "inactive\n"


@pytest.fixture(scope="module")
def pair(deb: Path, bytecode: Path) -> Iterator[list[Machine]]:
    """Two machines with the package."""
    with bare_machines(deb, ADDRESSES[:2], bytecode=bytecode) as nodes:
        for node in nodes:
            node.do(INSTALL)
        yield nodes


@on_a_pair
@pytest.mark.parametrize("step", STEPS)
def test_killed_setup_resumes_when_rerun(pair: list[Machine], step: str) -> None:
    """Setup is killed after each step. The rerun keeps the password that was already written."""
    first, second = pair
    first.do(KILL_AFTER_STEP.format(words=ADDRESSES[0], step=step))
    before = first.do("cat /etc/leader/password")
    assert "1 of 1 Redis server answers." in first.do(f"leader setup {ADDRESSES[0]}")
    assert first.do("cat /etc/leader/password") == before

    second.write("/run/token", token_of(first), 0o600)
    second.do(KILL_AFTER_STEP.format(words="--join < /run/token", step=step))
    second.do("leader setup --join < /run/token")
    until(lambda: leader_of(pair), "a node leads")
    for node in pair:
        reinstall(node)


@on_a_pair
def test_setup_rejects_outdated_or_foreign_token_and_duplicate_cluster(pair: list[Machine]) -> None:
    """A token is outdated once its cluster is removed or recreated. A machine belongs to one cluster."""
    first, second = pair
    own, other = ADDRESSES[:2]

    def assert_refused(line: str, message: str) -> None:
        before = second.do("ls -l --time-style=full-iso /etc/leader; cat /etc/leader/* || true")
        answer = second.run(line)
        assert (answer.code > 0, answer.stderr.count("\n")) == (True, 1), answer
        assert message in answer.stderr
        assert second.do("ls -l --time-style=full-iso /etc/leader; cat /etc/leader/* || true") == before

    first.do("ln -s true /usr/bin/ufw")
    assert "ufw allow from ADDRESS to any port 7380" in first.do(f"leader setup {own}; rm /usr/bin/ufw")
    old = token_of(first)
    assert_refused(f"leader setup {own}", "so this would be another cluster: to join that one")
    reinstall(first)
    assert_refused(f"echo {old} | leader setup --join", "no server of this token's cluster can be reached")
    first.do(f"leader setup {own}")
    assert_refused(f"echo {old} | leader setup --join", "this join token is outdated or from another cluster")
    second.do(f"leader setup {other}")
    assert_refused(f"echo {token_of(first)} | leader setup --join", "of another cluster: to leave")
    second.do("systemctl stop leader; systemctl mask --runtime leader")
    assert "is masked" in second.run("leader setup").stderr
    second.do("systemctl unmask --runtime leader")
    for node in pair:
        reinstall(node)


@pytest.mark.needs("gcc")
@on_a_pair
def test_machine_with_clock_two_years_behind_joins_and_leads(pair: list[Machine], tmp_path: Path) -> None:
    """By that machine's clock, the server's certificate was issued two years in the future."""
    first, second = pair
    shim = compiled_shim(tmp_path)
    assert shim is not None
    WallClock(tmp_path / "clock", shim).set_ahead(-TWO_YEARS_S)
    for file in (shim, tmp_path / "clock"):
        shutil.copy(file, second.shared)
    clock_env = f"LD_PRELOAD={SHARED}/{shim.name} CHAOS_CLOCK={SHARED}/clock"
    second.write("/etc/systemd/system/service.d/late.conf", f"[Service]\nEnvironment={clock_env}\n")
    second.do("systemctl daemon-reload")
    assert int(first.do("date +%Y")) - int(second.do(f"{clock_env} date +%Y")) == 2
    first.do(f"leader setup {ADDRESSES[0]}")
    token = token_of(first)
    second.do(f"printf %s {token} | {clock_env} leader setup --join")
    until(lambda: leader_of(pair), "a node leads")
    first.do("systemctl stop leader")
    until(lambda: second.succeeds("leader is-leader"), "the node with the slow clock leads")
    second.do("rm /etc/systemd/system/service.d/late.conf")
    for node in pair:
        reinstall(node)


@on_a_pair
def test_machine_restored_by_the_manual_starts_its_services_at_boot(pair: list[Machine]) -> None:
    """The doctor reports a Redis server that was only started."""
    node = pair[0]
    backup, restore = blocks("sh", "Backup and restore")
    node.do(f"leader setup {ADDRESSES[0]}")
    node.do(backup)
    reinstall(node)
    node.do(f"set -e\n{restore}")
    assert node.do("systemctl is-enabled leader leader-redis").split() == ["enabled", "enabled"]
    node.do("leader wait --timeout 50s")
    assert "host-unit-disabled" not in node.run("leader doctor").output
    node.do("systemctl disable leader-redis")
    assert "do:  systemctl enable leader-redis" in node.run("leader doctor").output
    node.do("rm /root/leader-backup.tar.gz")
    reinstall(node)


@on_a_pair
def test_purge_after_setup_leaves_nothing(pair: list[Machine]) -> None:
    """No file, link, user or process remains from the package, its Redis server or setup."""
    node = pair[0]
    places = "/etc /usr/bin /usr/lib/leader /usr/lib/systemd /usr/share/doc /var/lib/leader /run/leader"
    listing = f"find {places} -name '*.wants' -o -print | sort"
    node.do("apt-get purge -q -y leader")
    before = node.run(listing).output
    node.do(f"{INSTALL}; leader setup {ADDRESSES[0]}; apt-get purge -q -y leader", within_s=COMPILE_TIMEOUT_S)
    assert node.run(listing).output == before
    assert not node.succeeds("getent passwd leader || getent group leader || pgrep redis")
    node.do(INSTALL, within_s=COMPILE_TIMEOUT_S)
