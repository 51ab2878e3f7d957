"""Errors of `leader setup`: each prints one line and changes nothing.

The machines have no systemd, so services are started by hand. See also tests/packaging/test_setup.py.
"""

import json
import re
import sys
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.e2e.released import install_release
from tests.e2e.setup_machines import (
    ADDRESS,
    CONFIG_FILE,
    UNUSED_ADDRESS,
    assert_refused,
    needs_setup_machines,
    start_server,
)
from tests.e2e.terminal import Terminal, on_terminal
from tests.support.node import PROJECT
from tests.support.polling import until
from tests.support.shell import Shell

pytestmark = [pytest.mark.stage("timing"), needs_setup_machines, pytest.mark.timeout(240)]
NOT_ROOT = "setpriv --reuid 65534 --inh-caps +dac_override --ambient-caps +dac_override"
"""A command prefix for a non-root user who can still start a Python in root's directories."""

NO_SERVER = "found on this machine: apt install redis-tools, or"
IS_PORT_TAKEN = f"grep -q ':{7380:04X} 00000000:0000 0A' /proc/net/tcp"  # state 0A is LISTEN


def read_configuration(node: Shell) -> dict:
    """Parse the node's configuration file."""
    return tomllib.loads(node.run(f"cat {CONFIG_FILE}").said)


def test_first_setup_rejects_invalid_input_and_missing_prerequisites(nodes: list[Shell]) -> None:
    """This covers wrong users, counts, addresses, arguments and tokens, a used port, and missing programs."""
    node = nodes[0]
    for line, told in {
        f"{NOT_ROOT} leader setup {ADDRESS}": "run it as root, as in",
        "leader setup": "begin with `leader setup ADDRESS…` on one machine",
        f"leader setup --join {ADDRESS}": "paste the token at its prompt or pipe it in",
        f"leader setup {ADDRESS}:7380": f"leave out the port and write {ADDRESS}:",
        f"leader setup {ADDRESS}:6379": f"write its URL: redis://{ADDRESS}:6379,",
        f"leader setup {ADDRESS},{UNUSED_ADDRESS}": "list 1, 3 or 5; with two machines",
        f"leader setup --cluster 'a b' {ADDRESS}": "--cluster must be 1 to 64 letters",
        "leader setup --join --cluster staging": "--cluster names a new cluster",
        "leader setup 10.0.0.256": "must have an IPv4 address of four numbers",
        "leader setup 127.0.0.1": "other machines cannot reach an address such as",
        "leader setup nobody.invalid": "nobody.invalid",
        f"leader setup redis://:sesame@{ADDRESS}": "write the same user into each URL, or none",
        f"leader setup redis://{ADDRESS} < /dev/null": "refuses connections",
        "echo sesame | leader setup --join": "the join token is invalid",
        "leader setup --join < /dev/zero": "the join token is invalid",
        f"mv /usr/bin/openssl /run; leader setup {ADDRESS}": "openssl is not installed",
        f"ln -s /usr/bin/false /usr/bin/openssl; leader setup {ADDRESS}": "openssl could not create",
        f"mv /run/openssl /usr/bin; mv /usr/bin/redis-* /run; leader setup {ADDRESS}": NO_SERVER,
    }.items():
        assert_refused(node, line, told)
    node.run("mv /run/redis-* /usr/bin")
    node.run(f"python3 -m http.server --bind {ADDRESS} 7380 > /dev/null 2>&1 &")
    until(lambda: node.run(IS_PORT_TAKEN).code == 0, "the other program listens")
    assert_refused(node, f"leader setup {ADDRESS}", f"another program uses port 7380 of {ADDRESS}, which")
    assert node.run(f"kill %1; wait %1; leader setup {ADDRESS}").code == 0


def test_configured_node_rejects_other_cluster_and_unusable_tokens(nodes: list[Shell]) -> None:
    """Its files are unchanged. A mismatched token is detected from the data on the servers."""
    first, second = nodes
    said, code = first.run(f"leader setup {ADDRESS}")
    assert ("let your supervisor run `leader redis` and `leader agent`" in said, code) == (True, 0)
    token = first.run("leader setup --token").said.strip()
    first.run("leader redis > /run/redis.log 2>&1 &\nleader agent > /run/agent.log 2>&1 &")
    assert first.run("leader wait --any --timeout 30s").code == 0
    assert first.run(f"leader setup {ADDRESS}").code == 0, "its own server has the port"

    first.run(f'sed -i \'s/"5s"/"7s"/\' {CONFIG_FILE}')
    other = first.run("leader setup --token").said.strip()
    assert_refused(second, f"echo {other} | leader setup --join", "there with other servers or another lease")
    assert_refused(second, f"echo {token[:400]} | leader setup --join", "the join token is invalid")
    assert second.run(f"echo {token} | leader setup --join").code == 0
    assert_refused(second, f"echo {other} | leader setup --join", "there with other servers or another lease")
    assert_refused(second, f"leader setup {UNUSED_ADDRESS}", "and another node has joined: to change them")
    assert_refused(second, f"leader setup redis://{ADDRESS} < /dev/null", "and another node has joined")

    assert second.run(f"rm /etc/leader/password; echo {token} | leader setup --join").code == 0
    second.run("cp /etc/leader/* /run")
    second.run(f"sed 's|/etc/leader/server.pem|/run/server.pem|' /run/leader.toml > {CONFIG_FILE}")
    assert_refused(second, "leader setup --token", "a join token cannot include /run/server.pem")
    second.run(f"grep -v -e tls -e user -e password /run/leader.toml > {CONFIG_FILE}")
    assert_refused(second, "leader redis", "lists externally managed servers")


def test_cluster_name_reaches_the_server_and_the_joining_node(nodes: list[Shell]) -> None:
    """Only the first machine is told how others join. A repeated setup keeps the name."""
    first, second = nodes
    assert "To join from other machines" in first.run(f"leader setup --cluster staging {ADDRESS}").said
    token = first.run("leader setup --token").said.strip()
    first.run("leader redis > /run/redis.log 2>&1 &\nleader agent > /run/agent.log 2>&1 &")
    assert first.run("leader wait --any --timeout 30s").code == 0
    said, code = second.run(f"echo {token} | leader setup --join")
    assert ("To join" in said, code) == (False, 0), said
    assert "This machine has joined cluster staging as node " in said
    assert "has joined" not in second.run(f"echo {token} | leader setup --join").said
    assert first.run(f"leader setup {ADDRESS}").code == 0
    assert all("cluster staging," in node.run("leader config check").said for node in nodes)
    assert_refused(first, f"leader setup --cluster prod {ADDRESS}", "is a node of cluster staging")


def test_one_external_server_gets_a_longer_lease_only_for_a_new_cluster(nodes: list[Shell]) -> None:
    """The lease in an existing file or on the server is kept, since a node with another could not lead."""
    first, second = nodes
    setup = f"leader setup redis://{ADDRESS}:6379 < /dev/null"
    start_server(first)
    said, code = first.run(setup)
    assert ("a run can start twice if a failover splits the network" in said, code) == (True, 0), said
    assert 'lease = "10s"' in first.run(f"cat {CONFIG_FILE}").said

    first.run(f'sed -i \'s/"10s"/"5s"/\' {CONFIG_FILE}')  # as earlier releases wrote it
    assert first.run(setup).code == 0
    first.run("leader agent > /run/agent.log 2>&1 &")
    assert first.run("leader wait --timeout 60s").code == 0
    assert second.run(setup).code == 0
    assert all('lease = "5s"' in node.run(f"cat {CONFIG_FILE}").said for node in nodes)


def test_one_own_server_keeps_the_short_lease_and_names_only_its_outage(nodes: list[Shell]) -> None:
    """It has no replica, and so no failover."""
    said = nodes[0].run(f"leader setup {ADDRESS}").said
    assert "With only one Redis server, no job starts while it is down.\n" in said
    assert 'lease = "5s"' in nodes[0].run(f"cat {CONFIG_FILE}").said


def test_setup_fails_if_redis_server_cannot_start(nodes: list[Shell]) -> None:
    """The message quotes the server's log. Here the certificate file lacks its key."""
    node = nodes[0]
    assert "Warning: no cron is running" in node.run(f"leader setup {ADDRESS}").said
    node.run("sed -i '/BEGIN PRIVATE/,/END PRIVATE/d' /etc/leader/server.pem")
    assert_refused(node, "leader setup", "Failed to load private key")


def test_own_addresses_are_recognised_under_nonlocal_bind(nodes: list[Shell]) -> None:
    """Primary, secondary and IPv6 addresses count; neighbours do not, although they can be bound."""
    own, others = ["10.1.0.1", "10.1.0.2", "fd00::1", "fd00::2"], ["10.1.0.3", "fd00::3", UNUSED_ADDRESS]
    program = f"from leader.admin.setup.addresses import *; print(*filter(local_addresses, {own + others}))"
    answer = nodes[0].run(f"""
        ip link add lan type veth peer name far; ip link set lan up; ip link set far up
        for n in 1 2; do ip address add 10.1.0.$n/24 dev lan; ip address add fd00::$n/64 dev lan nodad; done
        for family in ipv4 ipv6; do echo 1 > /proc/sys/net/$family/ip_nonlocal_bind; done
        PYTHONPATH={PROJECT} {sys.executable} -c "{program}"
    """)
    assert answer.said.split() == own


@pytest.mark.stage("cron")
@pytest.mark.needs("git")
def test_join_tokens_work_between_versions(nodes: list[Shell], tmp_path: Path) -> None:
    """Each version joins with the other's token, and this one takes over the released version's files."""
    (released,) = install_release(tmp_path).command
    first, second = nodes
    for creator, joiner in ((released, "leader"), ("leader", released)):
        assert first.run(f"rm -f /etc/leader/*; {creator} setup {ADDRESS}").code == 0
        token = first.run(f"{creator} setup --token").said.strip()
        answer = second.run(f"rm -f /etc/leader/*; echo {token} | {joiner} setup --join")
        assert answer.code == 0, answer.said
        for node in nodes:
            assert "stays at version 1" in node.run(f"echo {token} | leader setup --join").said
        assert all(map(logs_output, nodes))


def logs_output(node: Shell) -> bool:
    """Return whether the node's configuration turns on `jobs.log_output`."""
    shown = node.run("leader config show")
    assert shown.code == 0, shown.said
    return "log_output = true" in shown.said


def test_repeated_setup_does_not_turn_logging_on(nodes: list[Shell]) -> None:
    """Nor does a machine that joins. The file lacks `jobs.log_output`, as if setup of 0.5 had written it."""
    first, second = nodes
    assert first.run(f"leader setup {UNUSED_ADDRESS} && sed -i /log_output/d {CONFIG_FILE}").code == 0
    for arguments in (ADDRESS, ADDRESS, "", "--rotate-secrets"):
        assert first.run(f"leader setup {arguments}").code == 0
    token = first.run("leader setup --token").said.strip()
    assert second.run(f"echo {token} | leader setup --join").code == 0
    assert not any(map(logs_output, nodes))


def test_joining_node_drops_only_a_listen_address_of_another_machine(nodes: list[Shell]) -> None:
    """The section's other keys travel with the token."""
    first, second = nodes
    first.run(f"leader setup {start_server(first)} < /dev/null; cp {CONFIG_FILE} /run")
    foreign = (UNUSED_ADDRESS, "[fd00::9]", "nobody.invalid")
    for host in (*foreign, "0.0.0.0", "[::]", "127.0.0.1", "localhost", ADDRESS):  # noqa: S104
        section = f'[api]\nlisten = "{host}:8009"\nsocket_mode = "0660"'
        first.run(f"(cat /run/leader.toml; echo '{section}') > {CONFIG_FILE}")
        token = first.run("leader setup --token").said.strip()
        said, code = second.run(f"rm -f /etc/leader/*; echo {token} | leader setup --join")
        assert (code, "leader config set api.listen" in said) == (0, host in foreign), said
        kept = {} if host in foreign else {"listen": f"{host}:8009"}
        assert read_configuration(second)["api"] == {"socket_mode": "0660", **kept}


def test_machine_that_joins_by_ssh_drops_the_listen_address_of_another(nodes: list[Shell]) -> None:
    """The requests are those of `leader quorum --ssh`."""
    first, second = nodes
    first.run(f"leader setup {start_server(first)} < /dev/null")
    step, text = {"instances": [f"redis://{ADDRESS}:6379"]}, first.run(f"cat {CONFIG_FILE}").said
    for host, is_kept in ((UNUSED_ADDRESS, False), (ADDRESS, True)):
        join_files = {"leader.toml": f'{text}[api]\nlisten = "{host}:8009"\n'}
        requests = f"{json.dumps(['inspect', step, join_files])}\n{json.dumps(['install', step])}"
        said = second.run(f"rm -f /etc/leader/*; leader quorum --serve <<'END'\n{requests}\nEND").said
        assert ("leader config set api.listen" in said) != is_kept, said
        assert ("listen" in read_configuration(second).get("api", {})) == is_kept


@pytest.mark.parametrize("password", ["", "sesame"])
def test_suggested_url_replaces_the_unused_servers_of_setup(nodes: list[Shell], password: str) -> None:
    """Other settings stay, but neither the old secrets nor the storing of output."""
    node = nodes[0]
    (command,) = re.findall("leader setup redis://.*", node.run(f"leader setup {UNUSED_ADDRESS}").said)
    command = f"echo {password} | {command}"
    node.run(f"leader config set jobs.users --add nobody; ip address add {UNUSED_ADDRESS}/32 dev lo")
    assert_refused(node, command, "refuses connections")
    start_server(node, options=f"--requirepass '{password}'")
    said, code = node.run(command)
    assert code == 0, said
    assert read_configuration(node)["jobs"] == {"users": ["nobody"]}
    assert node.run("ls /etc/leader").said.split() == ["leader.toml", *["password"] * bool(password)]
    assert node.run("leader agent > /run/agent.log 2>&1 &\nleader wait --timeout 60s").code == 0


def fail_with_stored_output(node: Shell) -> None:
    """Set up a cluster on its own server, and let a job fail there. The agent is job %2 of the shell."""
    assert node.run(f"leader setup {ADDRESS}").code == 0
    node.run("leader redis > /run/redis.log 2>&1 &\nleader agent > /run/agent.log 2>&1 &")
    assert node.run("leader wait --timeout 60s").code == 0
    node.run("leader once dump -c 'echo SECRET; exit 1'")
    until(lambda: "SECRET" in node.run("leader job logs dump").said, "the output is stored")


def assert_output_is_not_copied(node: Shell) -> None:
    """Wait until the server without TLS has the record of that failure, and check that it has no output."""
    read = "redis-cli hget leader:prod:records output/dump:default"
    until(lambda: node.run(read).said != "\n", "the record is copied")
    record = node.run(read).said.strip()
    assert record.endswith(',""]'), record


def test_move_to_a_server_without_tls_is_refused_until_no_output_is_stored(nodes: list[Shell]) -> None:
    """Each way to begin the change is refused. The second node has the key off, but finds the output."""
    first, second = nodes
    fail_with_stored_output(first)
    token = first.run("leader setup --token").said.strip()
    assert second.run(f"echo {token} | leader setup --join").code == 0
    login = '--user agent on ">$(cat /etc/leader/password)" "~*" "&*" +@all'
    move = f"leader quorum --set {start_server(first, options=login)}"
    key_is_on = "which has no TLS: first run `leader config set jobs.keep_output false` on every node"
    assert_refused(first, move, key_is_on)
    assert_refused(first, f"{move} --token", key_is_on)

    second.run("leader config set jobs.keep_output false")
    until(lambda: second.run(f"{move} --token").code != 0, "the server has the output")
    assert_refused(second, move, "delete the rest, as with `leader job logs dump --delete`")

    assert first.run("leader config set jobs.keep_output false").code == 0
    until(lambda: first.run(f"{move} --token").code == 0, "the output is deleted")
    join = f"echo {first.run(f'{move} --token').said.strip()} | leader setup --join"
    second.run("leader config set jobs.keep_output true")
    assert_refused(second, join, key_is_on)
    first.run(f"{move} > /run/move.log 2>&1 &")
    assert_output_is_not_copied(first)


def test_setup_with_a_url_copies_no_output_of_the_trial(nodes: list[Shell]) -> None:
    """Setup turns off `keep_output` by itself, but the output is still in the agent's state directory."""
    node = nodes[0]
    fail_with_stored_output(node)
    assert node.run(f"kill %2; wait %2; leader setup {start_server(node)} < /dev/null").code == 0
    node.run("leader agent > /run/agent.log 2>&1 &")
    assert_output_is_not_copied(node)


@pytest.mark.parametrize(
    ("prepare", "closed"), [("groupadd -f leader", "640 leader"), ("groupdel -f leader", "640 root")]
)
def test_setup_closes_only_the_secrets_in_its_directory(
    nodes: list[Shell], prepare: str, closed: str
) -> None:
    """The files are written by hand, with the usual umask. Without the package, there is no group."""
    node = nodes[0]
    node.run(f"""
        {prepare}; umask 022; cd /etc/leader; echo sesame | tee password > /run/password
        openssl req -x509 -newkey ed25519 -nodes -subj /CN=a -keyout client.key -out client.pem
        cat client.key client.pem > both.pem; chmod 644 client.key; ln -s /run/password link
    """)

    def modes_after_setup(url: str, keys: str, names: str) -> tuple[list[str], str]:
        text = f'cluster = "prod"\n[quorum]\ninstances = ["{url}"]\n{keys}'
        said, code = node.run(f"echo '{text}' > {CONFIG_FILE}; leader setup")
        assert code == 0, said
        return node.run(f"stat -L -c '%a %G' {names}").said.splitlines(), said

    url, tls = (
        f"rediss://{ADDRESS}",
        'tls = {cert_file = "/etc/leader/client.pem", key_file = "/etc/leader/client.key"}',
    )
    keys = f'password_file = "/etc/leader/password"\n{tls}'
    modes, said = modes_after_setup(url, keys, "password client.key client.pem leader.toml")
    assert modes == [closed, closed, "644 root", "644 root"]
    assert said.count("Every user could read") == 2

    keys = 'password_file = "/etc/leader/link"\ntls.cert_file = "/etc/leader/both.pem"'
    modes, said = modes_after_setup(f"rediss://:sesame@{ADDRESS}", keys, "both.pem leader.toml link")
    assert modes == [closed, closed, "644 root"]
    assert "every user can read /etc/leader/link; chmod o-r" in said

    node.run("chmod 644 password; mount --bind -o ro password password")
    modes, said = modes_after_setup(url, 'password_file = "/etc/leader/password"', "password")
    assert (modes[0][:3], "could read" in said, "every user can read" in said) == ("644", False, True)


def test_file_of_config_init_is_readable_only_by_root_and_the_services(nodes: list[Shell]) -> None:
    """So the agent can start without `leader setup`."""
    nodes[0].run("groupadd -f leader; rmdir /etc/leader; umask 077; leader config init")
    assert nodes[0].run(f"stat -c '%a %G' /etc/leader {CONFIG_FILE}").said == "755 root\n640 leader\n"


@contextmanager
def setup_on_terminal(node: Shell, *arguments: str) -> Iterator[Terminal]:
    """Run `leader setup` on a terminal of this node, and leave the password empty."""
    enter = ["nsenter", f"--target={node.pid}", "--net", "--mount", "--uts"]
    with on_terminal([*enter, "leader", "setup", *arguments], {"PATH": "/usr/bin:/bin"}) as terminal:
        terminal.shows("if they have one: ")
        terminal.press(b"\n")
        yield terminal


def test_setup_asks_on_a_terminal_before_it_joins_running_nodes(nodes: list[Shell]) -> None:
    """The second machine even has the first one's name. Only a yes writes a file."""
    first, second = nodes
    url, joins = start_server(first), "will join cluster prod, which already runs on web-1."
    second.run("hostname web-1")
    with setup_on_terminal(first, url) as terminal:
        assert (terminal.ends(), "will join" in terminal.output) == (0, False)
    assert first.run("leader agent > /run/agent.log 2>&1 &\nleader wait --timeout 60s").code == 0
    for answer, code in ((b"\n", 1), (b"no\n", 1), (b"\x04", 1), (b"\xff\n", 1), (b"Y\n", 0)):
        with setup_on_terminal(second, url) as terminal:
            terminal.shows("[y/N] ")
            assert joins in terminal.output
            assert second.run("ls /etc/leader").said == ""
            terminal.press(answer)
            assert (terminal.ends(), "a new name after --cluster" in terminal.output) == (code, bool(code))
    assert read_configuration(second)["cluster"] == "prod"

    second.run(f"rm /etc/leader/*; leader setup {UNUSED_ADDRESS}")
    with setup_on_terminal(second, url) as terminal:
        terminal.shows("[y/N] ")
        terminal.press(b"\n")
        assert terminal.ends() == 1
    assert UNUSED_ADDRESS in read_configuration(second)["quorum"]["instances"][0]


def test_setup_does_not_ask_in_a_script_with_a_cluster_name_or_without_running_nodes(
    nodes: list[Shell],
) -> None:
    """It still names the nodes that it joins."""
    first, second = nodes
    url, joins = start_server(first), "will join cluster prod, which already runs on web-1."
    first.run(f"leader setup {url} < /dev/null")
    assert first.run("leader agent > /run/agent.log 2>&1 &\nleader wait --timeout 60s").code == 0
    said, code = second.run(f"leader setup {url} < /dev/null")
    assert (code, joins in said) == (0, True), said

    def names_nodes(*options: str) -> bool:
        second.run("rm /etc/leader/*")
        with setup_on_terminal(second, url, *options) as terminal:
            assert terminal.ends() == 0
            return "will join" in terminal.output

    assert names_nodes("--cluster", "prod")
    assert not names_nodes("--cluster", "billing")
    first.run("kill $!; wait $!")
    assert not names_nodes()


def test_node_leads_on_a_link_local_server_with_a_valkey_url(nodes: list[Shell]) -> None:
    """The kernel refuses to connect to such an address without its zone."""
    node = nodes[0]
    node.run("""
        ip link add lan type veth peer name far; ip link set lan up; ip link set far up
        ip address add fe80::1/64 dev lan nodad
    """)
    start_server(node)
    said, code = node.run("leader setup 'valkey://[fe80::1%25lan]' < /dev/null")
    assert code == 0, said
    assert read_configuration(node)["quorum"]["instances"] == ["redis://[fe80::1%25lan]:6379/0"]
    assert node.run("leader agent > /run/agent.log 2>&1 &\nleader wait --timeout 60s").code == 0


def test_password_error_advises_repeating_setup(nodes: list[Shell]) -> None:
    """There is no configuration file to correct yet."""
    node = nodes[0]
    protected, unprotected = start_server(node, 6379, "--requirepass sesame"), start_server(node, 6380)
    assert_refused(
        node, f"echo wrong | leader setup {protected}", "repeat this command with the right password"
    )
    assert_refused(node, f"echo | leader setup {protected}", "repeat this command, and type it")
    assert_refused(node, f"echo sesame | leader setup {unprotected}", "leave the password empty")


def test_node_that_has_led_is_told_to_start_over_with_a_new_name(nodes: list[Shell]) -> None:
    """The server of its trial still stores the old list."""
    node = nodes[0]
    urls = [start_server(node, port) for port in (6379, 6380, 6381)]
    lead = "leader agent > /run/agent.log 2>&1 &\nleader wait --timeout 60s && kill $! && wait $!"
    assert node.run(f"leader setup {urls[0]} < /dev/null; {lead}").code == 0
    setup = f"leader setup {' '.join(urls)} < /dev/null"
    assert_refused(node, setup, "a new name after --cluster")
    node.run("mv /etc/leader/* /run")
    assert_refused(node, setup, "a new name after --cluster")
    assert node.run(f"{setup} --cluster second; {lead}").code == 0


def test_doctor_reports_a_missing_file_only_if_the_agent_needs_it(nodes: list[Shell]) -> None:
    """One agent has its own variables. The other's file was deleted, so it could not start again."""
    first, second = nodes
    url, start = start_server(first), "leader agent > /run/agent.log 2>&1 &\nleader wait --timeout 60s"
    assert first.run(f"LEADER_CLUSTER=own LEADER_QUORUM={url} {start}").code == 0
    assert second.run(f"leader setup {url} < /dev/null; {start} && rm {CONFIG_FILE}").code == 0
    for node, expected in ((first, "skipped"), (second, "broken")):
        said, code = node.run("leader doctor")
        assert (re.findall(r"configuration-(\w+)", said), code == 78) == ([expected], node is second), said


def test_only_setup_on_an_unconfigured_machine_deletes_the_memory_of_its_cluster(nodes: list[Shell]) -> None:
    """A clone that is set up anew must neither stand aside for production, nor count as a copy."""
    node, memory = nodes[0], "/var/lib/leader/origin.json"
    url = start_server(node)
    for is_kept in False, True:
        assert node.run(f"mkdir -p /var/lib/leader && touch {memory}").code == 0
        said, code = node.run(f"leader setup {url} < /dev/null")
        assert code == 0, said
        assert (node.run(f"test -e {memory}").code == 0) is is_kept
