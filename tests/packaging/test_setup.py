"""`leader setup` on bare machines: more of them, other servers, killed calls, and what can be wrong."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.chaos.clocks import WallClock, compiled_shim
from tests.packaging.bare import ADDRESSES, PACKAGE, bare_machines, join, token_of
from tests.packaging.machine import SHARED, Machine
from tests.support.polling import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("root", "ip", "nsenter", "openssl", "redis-check-rdb", "systemctl", "unshare"),
    pytest.mark.timeout(300),
]
on_a_pair = pytest.mark.xdist_group("packages-pair")
INSTALL = f"apt-get install -q -y {SHARED}/{PACKAGE}"
FILES = ("password", "server.pem", "leader.toml")
STEPS = (*(f"[ -e /etc/leader/{file} ]" for file in FILES), "systemctl --quiet is-active leader-redis")
KILLED = """
leader setup {words} &
until {step} || ! kill -0 $!; do :; done
kill -KILL $!
wait $! || true
"""
TWO_YEARS_S = 2 * 365 * 24 * 3600


def leader_of(nodes: list[Machine]) -> Machine | None:
    """The one that leads, if one does."""
    return next((node for node in nodes if node.says("leader is-leader")), None)


def set_up(nodes: list[Machine], servers: int) -> str:
    """Install everywhere, begin on the first, join the others; the token."""
    for node in nodes:
        node.do(INSTALL)
    nodes[0].do(f"leader setup {' '.join(ADDRESSES[:servers])}")
    token = token_of(nodes[0])
    for node in nodes[1:]:
        join(node, token)
    return token


def anew(node: Machine) -> None:
    """Leave the cluster as the messages say."""
    node.do(f"apt-get purge -q -y leader; {INSTALL}")


def test_five_servers_and_a_machine_that_is_replaced(deb: Path) -> None:
    """Four of five are enough to begin with; a new one with a dead one's address joins like that."""
    with bare_machines(deb, ADDRESSES) as nodes:
        token = set_up(nodes[:4], servers=5)
        until(lambda: leader_of(nodes[:4]), "one leads")
        last = nodes[4]
        last.do(INSTALL)
        assert "5 of 5 Redis servers answer." in join(last, token)
        last.do("systemctl kill --signal=KILL leader leader-redis")
        anew(last)
        assert "5 of 5 Redis servers answer." in join(last, token)


def test_a_fourth_machine_runs_an_agent_alone_and_nobody_learns_the_secret(deb: Path) -> None:
    """It joins like the others; other users see neither files nor arguments, and no log has the password."""
    with bare_machines(deb, ADDRESSES[:4]) as nodes:
        token = set_up(nodes, servers=3)
        until(lambda: leader_of(nodes), "one leads")
        assert nodes[3].run("systemctl is-active leader leader-redis").output.split() == [
            "active",
            "inactive",
        ]
        for node in nodes:
            password = node.do("cat /etc/leader/password")
            for file in FILES:
                assert not node.says(f"cat /etc/leader/{file}", user="nobody")
            seen = node.do("cat /proc/[0-9]*/cmdline /var/log/*.log | tr '\\0' ' '")
            assert "leader-python agent" in seen
            assert password not in seen
            assert token not in seen


def test_at_a_shutdown_the_agent_hands_over_before_its_server_stops(deb: Path) -> None:
    """So nobody has to wait for the end of a lease."""
    with bare_machines(deb) as nodes:
        set_up(nodes, servers=3)
        first = until(lambda: leader_of(nodes), "one leads")
        others = [node for node in nodes if node is not first]
        for node in others:
            node.do("leader wait --any --timeout 30s")
        first.run("systemctl poweroff")
        follower = until(lambda: leader_of(others), "one follows")
        assert "it was released" in follower.do("leader history")


def test_three_servers_that_are_there(deb: Path) -> None:
    """They are asked first, and the password is not taken from the command line."""
    with bare_machines(deb) as nodes:
        urls = " ".join(f"redis://{address}" for address in ADDRESSES[:3])
        for node, address in zip(nodes, ADDRESSES, strict=False):
            node.do(INSTALL)
            server = f"--bind {address} --requirepass sesame --save '' --daemonize yes"
            node.do(f"ln -s /usr/bin/redis-check-rdb /run/redis-server; /run/redis-server {server}")
        first = nodes[0]
        assert "password" in first.run(f"echo wrong | leader setup {urls}").complaint
        assert first.do("ls /etc/leader") == ""
        assert "3 of 3 Redis servers answer." in first.do(f"echo sesame | leader setup {urls}")
        join(nodes[1], token_of(first))
        until(lambda: leader_of(nodes[:2]), "one leads")
        assert first.run("systemctl is-active leader-redis").output == "inactive\n"


@pytest.fixture(scope="module")
def pair(deb: Path) -> Iterator[list[Machine]]:
    """Two machines with the package."""
    with bare_machines(deb, ADDRESSES[:2]) as nodes:
        for node in nodes:
            node.do(INSTALL)
        yield nodes


@on_a_pair
@pytest.mark.parametrize("step", STEPS)
def test_a_call_that_is_killed_goes_on_when_it_is_repeated(pair: list[Machine], step: str) -> None:
    """After each step, and with the secrets that are there by then."""
    first, second = pair
    first.do(KILLED.format(words=ADDRESSES[0], step=step))
    before = first.do("cat /etc/leader/password")
    assert "1 of 1 Redis servers answer." in first.do(f"leader setup {ADDRESSES[0]}")
    assert first.do("cat /etc/leader/password") == before

    second.write("/run/token", token_of(first), 0o600)
    second.do(KILLED.format(words="--join < /run/token", step=step))
    second.do("leader setup --join < /run/token")
    until(lambda: leader_of(pair), "one leads")
    for node in pair:
        anew(node)


@on_a_pair
def test_tokens_of_other_clusters_and_a_second_beginning_change_nothing(pair: list[Machine]) -> None:
    """A token is old once its cluster is gone, or has begun anew; a machine is of one cluster."""
    first, second = pair
    own, other = ADDRESSES[:2]

    def refused(line: str, told: str) -> None:
        before = second.do("ls -l --time-style=full-iso /etc/leader; cat /etc/leader/* || true")
        answer = second.run(line)
        assert (answer.code > 0, answer.complaint.count("\n")) == (True, 1), answer
        assert told in answer.complaint
        assert second.do("ls -l --time-style=full-iso /etc/leader; cat /etc/leader/* || true") == before

    first.do("ln -s true /usr/bin/ufw")
    assert "ufw allow 7380/tcp" in first.do(f"leader setup {own}; rm /usr/bin/ufw")
    old = token_of(first)
    refused(f"leader setup {own}", "so this would be another cluster: to join that one")
    anew(first)
    refused(f"echo {old} | leader setup --join", "no server of this token's cluster can be reached")
    first.do(f"leader setup {own}")
    refused(f"echo {old} | leader setup --join", "this join token is outdated or from another cluster")
    second.do(f"leader setup {other}")
    refused(f"echo {token_of(first)} | leader setup --join", "of another cluster: to leave")
    second.do("systemctl stop leader; systemctl mask --runtime leader")
    assert "is masked" in second.run("leader setup").complaint
    second.do("systemctl unmask --runtime leader")
    for node in pair:
        anew(node)


@pytest.mark.needs("gcc")
@on_a_pair
def test_a_clock_that_is_two_years_behind_keeps_no_machine_out(pair: list[Machine], tmp_path: Path) -> None:
    """The certificate of the other one is not valid there for a long time to come."""
    first, second = pair
    shim = compiled_shim(tmp_path)
    assert shim is not None
    WallClock(tmp_path / "clock", shim).set_ahead(-TWO_YEARS_S)
    for file in (shim, tmp_path / "clock"):
        shutil.copy(file, second.shared)
    late = f"LD_PRELOAD={SHARED}/{shim.name} CHAOS_CLOCK={SHARED}/clock"
    second.write("/etc/systemd/system/service.d/late.conf", f"[Service]\nEnvironment={late}\n")
    second.do("systemctl daemon-reload")
    assert int(first.do("date +%Y")) - int(second.do(f"{late} date +%Y")) == 2
    first.do(f"leader setup {ADDRESSES[0]}")
    token = token_of(first)
    second.do(f"printf %s {token} | {late} leader setup --join")
    until(lambda: leader_of(pair), "one leads")
    first.do("systemctl stop leader")
    until(lambda: second.says("leader is-leader"), "the late one leads")
    second.do("rm /etc/systemd/system/service.d/late.conf")
    for node in pair:
        anew(node)


@on_a_pair
def test_purge_leaves_nothing(pair: list[Machine]) -> None:
    """No file, link, user or process of the package, of its servers, or of what setup wrote."""
    node = pair[0]
    places = "/etc /usr/bin /usr/lib/leader /usr/lib/systemd /usr/share/doc /var/lib/leader /run/leader"
    listing = f"find {places} -name '*.wants' -o -print | sort"
    node.do("apt-get purge -q -y leader")
    before = node.run(listing).output
    node.do(f"{INSTALL}; leader setup {ADDRESSES[0]}; apt-get purge -q -y leader")
    assert node.run(listing).output == before
    assert not node.says("getent passwd leader || getent group leader || pgrep redis")
    node.do(INSTALL)
