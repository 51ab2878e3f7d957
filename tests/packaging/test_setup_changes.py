"""`leader setup` on machines that are nodes already: corrections, repeated joins and new secrets."""

import tomllib
from pathlib import Path

import pytest

from leader.admin.setup.quorum_edit import read_step, write_step
from tests.packaging.bare import ADDRESSES, PACKAGE, bare_machines, token_of
from tests.packaging.machine import SHARED, Machine
from tests.support.polling import until

pytestmark = [
    pytest.mark.needs("root", "ip", "nsenter", "openssl", "redis-check-rdb", "systemctl", "unshare"),
    pytest.mark.timeout(400),
]
INSTALL = f"apt-get install -q -y {SHARED}/{PACKAGE}"
CONFIG = "/etc/leader/leader.toml"
WAIT_FOR_LEADER = "leader wait --any --timeout 50s"


def join_command(token: str, options: str = "") -> str:
    """Return the command that joins with this token."""
    return f"echo {token.strip()} | leader setup --join {options}"


def assert_refused(node: Machine, command: str, message: str) -> None:
    """Check that the command fails with this message and changes no file."""
    before = node.run("cat /etc/leader/*").output
    answer = node.run(command)
    assert answer.code > 0, answer
    assert message in answer.stderr
    assert node.run("cat /etc/leader/*").output == before


def edit_step(node: Machine, **changes: object) -> str:
    """Edit [quorum] in the node's file, and return a token with the result."""
    text = node.do(f"cat {CONFIG}")
    node.write("/run/edited", write_step(text, {**read_step(text), **changes}))
    node.do(f"cat /run/edited > {CONFIG}")
    return token_of(node)


def wait_until_stored(node: Machine, version: int) -> None:
    """Wait until the server stores these settings. The colon rules out "0 of 1 Redis server stores …"."""
    text = f": stores settings version {version}"
    until(lambda: text in node.run("leader quorum").output, f"version {version} is stored", 60)


def test_setup_corrects_mistyped_server_list_and_revokes_leaked_token(deb: Path, bytecode: Path) -> None:
    """The machines use names, and map their own to 127.0.1.1 as Debian does."""
    with bare_machines(deb, bytecode=bytecode) as nodes:
        first, second, third = nodes
        for own, node in enumerate(nodes):
            hosts = (f"{'127.0.1.1' if n == own else ADDRESSES[n]} web{n + 1}\n" for n in range(3))
            node.write("/etc/hosts", "127.0.0.1 localhost\n" + "".join(hosts))
            node.do(INSTALL)
        first.do("leader setup web1 web2 10.0.9.99")
        mistyped = token_of(first)
        assert "1 of 3 Redis servers answer." in first.do("leader setup web1,web2, web3")
        assert_refused(second, join_command(mistyped), "outdated")
        leaked = token_of(first)
        second.do(join_command(leaked))
        assert "3 of 3 Redis servers answer." in third.do(join_command(leaked, "--observer"))
        first.do(WAIT_FOR_LEADER)
        assert "observer" in third.do("leader status --json --timeout 10s")
        assert_refused(first, "leader setup web1", "another node has joined")

        daily = "leader once daily --gap 20h --wait 1s -- sh -c 'echo ran >> /run/daily'"
        until(lambda: any(node.succeeds(daily) for node in (first, second)), "the job runs", 60)
        secrets = "sha256sum /etc/leader/password /etc/leader/server.pem"
        old_secrets = set(first.do(secrets).splitlines())
        first.do("leader setup --rotate-secrets")
        token = token_of(first)
        assert_refused(second, join_command(token), "--join --rotate-secrets")
        second.do(join_command(token, "--rotate-secrets"))
        assert "3 of 3 Redis servers answer." in third.do(join_command(token, "--rotate-secrets"))
        for node in nodes:
            assert not old_secrets & set(node.do(secrets).splitlines())
        until(
            lambda: all("3 of 3" in node.run("leader status").output for node in nodes),
            "all nodes reconnect",
            60,
        )
        first.do(WAIT_FOR_LEADER)
        assert "".join(node.run(f"{daily}; cat /run/daily").output for node in nodes) == "ran\n"
        assert_refused(second, join_command(leaked), "outdated")

        second.do("systemctl disable --now leader leader-redis; rm /etc/leader/*")
        assert_refused(second, join_command(leaked), "the servers reject it")
        second.do(join_command(token_of(third)))
        assert ["observer" in node.do(f"cat {CONFIG}") for node in nodes] == [False, False, True]

        for node in nodes:
            node.do("systemctl stop leader leader-redis")
        assert_refused(third, "leader setup web3", "have elected a leader")


def test_rejoining_member_takes_only_quorum_step_from_token(deb: Path, bytecode: Path) -> None:
    """Older tokens change nothing, the last step waits for live nodes, and a stopped node catches up."""
    with bare_machines(deb, bytecode=bytecode) as nodes:
        first, second, third = nodes
        for node in nodes:
            node.do(INSTALL)
        first.do(f"leader setup {ADDRESSES[0]}; {WAIT_FOR_LEADER}")
        original = token_of(first)
        second.do(join_command(original))
        third.do(join_command(original, "--observer"))
        second.do(f"echo 'on_trouble = [\"true\"] # mine' >> {CONFIG}")
        assert "stays at version 1" in second.do(join_command(original))

        joint = edit_step(first, generation=2, lease="6s", previous={"lease": "5s"})
        first.do("leader setup")
        assert "moves to version 2" in second.do(join_command(joint))
        wait_until_stored(second, 2)
        until(
            lambda: second.run("leader quorum").output.count(": uses settings version 2") == 2,
            "both nodes run generation 2",
            60,
        )
        final = edit_step(first, generation=3, previous=None)
        assert_refused(second, join_command(final), "web3 uses settings version 1")
        third.do("systemctl stop leader")
        until(lambda: second.succeeds(join_command(final)), "web3 no longer counts as live", 60)
        first.do("leader setup")
        wait_until_stored(second, 3)
        assert "moves to version 3" in third.do(join_command(final))
        assert "stays at version 3" in second.do(join_command(original))
        text = second.do(f"cat {CONFIG}")
        assert "# mine" in text
        assert tomllib.loads(text)["jobs"] == {
            "keep_output": True,
            "log_output": True,
            "on_trouble": ["true"],
        }

        third.do(f"{WAIT_FOR_LEADER}; systemctl stop leader; rm /etc/leader/*")
        assert_refused(third, join_command(original), "is outdated")


def test_setup_fails_with_journal_excerpt_when_redis_service_fails(deb: Path, bytecode: Path) -> None:
    """The server fails only under systemd, because an override forbids all sockets."""
    with bare_machines(deb, ADDRESSES[:1], bytecode=bytecode) as (node,):
        node.write(
            "/etc/systemd/system/leader-redis.service.d/override.conf",
            "[Service]\nStandardOutput=journal\nRestrictAddressFamilies=none\n",
        )
        node.do(f"{INSTALL}; systemctl start systemd-journald")
        answer = node.run(f"leader setup {ADDRESSES[0]}")
        assert answer.code > 0
        assert "its log ends with: " in answer.stderr, answer
