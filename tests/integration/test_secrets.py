"""No password is ever revealed. All test passwords contain one marker word, which is searched for.

Real agents use each way to supply a password. Their servers refuse them, fail and return, and their
configuration becomes invalid. Then all output, logs, responses, files and child processes are searched.
"""

import asyncio
import contextlib
import gc
import os
import signal
import traceback
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from urllib.parse import quote

import psutil
import pytest
import redis

from leader.agent.subscription import subscribe_to_cluster
from leader.cli.main import main
from leader.redis_client.endpoint import RedisCredentials
from leader.redis_client.failures import RedisRefusalError
from tests.integration.api_responses import ROUTES, body
from tests.integration.instances_on_servers import lease_client
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.polling import until
from tests.support.redis_servers import RedisServers

pytestmark = pytest.mark.stage("timing")

WORD = "kanarienvogel"
IN_URL, IN_VARIABLE, IN_FILE, IN_CREDENTIAL = (f"{WORD}/@:{number}#%" for number in range(4))
PASSWORDS = (IN_URL, IN_VARIABLE, IN_FILE, IN_CREDENTIAL)
ENCODED_WORD = "".join(f"%{ord(letter):02x}" for letter in WORD)
PASSWORD_FILES = ("leader.toml", "password", "leader.password")
"""The files that have to hold a password."""

DUMP = "tr '\\\\0' '\\\\n' </proc/$$/environ >{0}.environ; tr '\\\\0' ' ' </proc/$$/cmdline >{0}.cmdline"
BROKEN = f"""
cluster = "test"
password = "{IN_FILE}"
[quorum]
pasword = "{IN_FILE}"
instances = ["redis://default:{WORD}", "redis://h?password={WORD}", "rdis://:{WORD}@h"]
"""
COMMANDS_DURING_OUTAGE = (
    *("config check", "config show", "quorum", "doctor", "status", "status default", "status --json"),
    *("history --json", "jobs --json", "health", "--help", "agent --help"),
)
COMMANDS_WITH_INVALID_CONFIG = ("config check", "config show", "quorum", "doctor --json", "agent")


def require_password(quorum: RedisServers, index: int) -> None:
    """Make a server require a password, and accept any of ours."""
    assert quorum.execute(index, "ACL", "SETUSER", "root", "on", "nopass", "+@all") == b"+OK\r\n"
    set_passwords(quorum, index, *PASSWORDS)


def set_passwords(quorum: RedisServers, index: int, *passwords: str) -> None:
    """Make a server accept only these passwords, and disconnect its clients."""
    path = quorum.urls[index].removeprefix("unix://")
    with redis.Redis(unix_socket_path=path, username="root", password="any") as client:
        client.execute_command("ACL", "SETUSER", "default", "resetpass", *(f">{each}" for each in passwords))
        client.client_kill_filter(user="default")


def percent_encoded(text: str) -> str:
    """Return the text with every byte percent-encoded."""
    return "".join(f"%{byte:02x}" for byte in text.encode())


def with_password(urls: list[str], escaped: str) -> list[str]:
    """Return the URLs with this encoded password in all but the last."""
    return [*(url.replace("unix://", f"unix://:{escaped}@") for url in urls[:-1]), urls[-1]]


@contextlib.contextmanager
def running_cluster(quorum: RedisServers) -> Iterator[Cluster]:
    """Run three nodes that get passwords from URLs, variables and files, and log in different modes."""
    with short_directory() as directory:
        more = (
            f'on_gained = ["{DUMP.format(directory / "$LEADER_NODE.hook")}"]\n[fitness]\ninterval = "500ms"\n'
            f'command = ["/bin/sh", "-c", "{DUMP.format(directory / "$LEADER_NODE.fit")}"]'
        )
        settings = Settings(quorum.urls, elections={"default": 100}, more=more)
        cluster = Cluster(directory, settings, "abc", quorum)
        a, b, c = cluster.nodes.values()
        urls = with_password(quorum.urls, quote(IN_URL, safe=""))
        a.configure(replace(settings, urls=urls))
        a.environment["LEADER_PASSWORD_FILE"] = secret_file(a.directory / "password", IN_FILE)
        b.environment["LEADER_QUORUM"] = " ".join(with_password(quorum.urls, percent_encoded(IN_VARIABLE)))
        b.environment["LEADER_PASSWORD_FILE"] = secret_file(b.directory / "password", IN_FILE)
        b.environment |= {"PYTHONASYNCIODEBUG": "1", "PYTHONDEVMODE": "1", "LEADER_TRACEBACK": "1"}
        secret_file(c.directory / "leader.password", IN_CREDENTIAL)
        c.environment["CREDENTIALS_DIRECTORY"] = str(c.directory)
        try:
            for node, style in ((a, "text"), (b, "text"), (c, "json")):
                node.start("--log", style)
            yield cluster
        finally:
            cluster.__exit__()


def secret_file(path: Path, password: str) -> str:
    """Write a world-readable password file, which causes a warning, and return its path."""
    path.write_text(password)
    path.chmod(0o644)
    return str(path)


def test_no_password_appears_in_logs_output_files_or_processes(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Output covers both commands and the API."""
    with quorum_of(5) as quorum:
        for index in range(5):
            require_password(quorum, index)
        with running_cluster(quorum) as cluster:
            cluster.wait_for_leader()
            until(
                lambda: all(map(sees_all, cluster.nodes.values())),
                "each agent has authenticated with all servers",
            )
            break_servers(cluster, quorum)
            said = collect_output(cluster, capsys, monkeypatch, COMMANDS_DURING_OUTAGE)
            break_configurations(cluster)
            said |= collect_output(cluster, capsys, monkeypatch, COMMANDS_WITH_INVALID_CONFIG)
            repair(cluster, quorum)
            said |= collect_output(cluster, capsys, monkeypatch, ())
            cluster.nodes["b"].signal(signal.SIGABRT)
            cluster.nodes["b"].wait()
            said |= collect_files(cluster.directory)
    assert "most recent call first" in said["b/log"]
    assert any("every user can read" in text for text in said.values())
    assert {f"{node}.fit.{kind}" for node in "abc" for kind in ("environ", "cmdline")} <= said.keys()
    assert any(where.endswith(".hook.environ") for where in said)
    shown = {where for where, text in said.items() if WORD in text or ENCODED_WORD in text.lower()}
    assert not shown, {where: said[where] for where in shown}


def sees_all(node: Node) -> bool:
    """Return whether no server has a problem."""
    return not any(node.problems().values())


def break_servers(cluster: Cluster, quorum: RedisServers) -> None:
    """Make one server refuse all passwords, and kill another."""
    set_passwords(quorum, 0, "another")
    quorum.kill(1)
    for node in cluster.nodes.values():
        until(
            lambda node=node: sum(map(bool, node.problems().values())) == 2, "both server faults are reported"
        )


def break_configurations(cluster: Cluster) -> None:
    """Write invalid configurations, and wait until each reload is rejected."""
    for node in cluster.nodes.values():
        node.config.write_text(BROKEN)
        node.signal(signal.SIGHUP)
        until(lambda node=node: "not reloaded" in node.log(), "the reload is refused")


def repair(cluster: Cluster, quorum: RedisServers) -> None:
    """Repair the servers and configurations, and reload."""
    set_passwords(quorum, 0, *PASSWORDS)
    quorum.restart(1, keep_data=False)
    require_password(quorum, 1)
    for node in cluster.nodes.values():
        node.configure(node.settings)
        node.signal(signal.SIGHUP)
        until(lambda node=node: "agent re-executes" in node.log() and sees_all(node), "the agent reloads")


def collect_output(
    cluster: Cluster,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    commands: Sequence[str],
) -> dict[str, str]:
    """Return each node's command output, API responses and process details, by source."""
    said = {}
    for node in cluster.nodes.values():
        with monkeypatch.context() as patch:
            for variable, value in (node.base_environment() | node.environment).items():
                patch.setenv(variable, value)
            patch.setenv("LEADER_CONFIG", str(node.config))
            for words in commands:
                main(words.split())
                said[f"{node}: leader {words} {len(commands)}"] = "".join(capsys.readouterr())
        seen = {route: body(node, route) for route in ROUTES} | processes(node.pid)
        seen["leader is-leader -v"] = repr(node.run("is-leader", "-v"))
        said |= {f"{node}: {where} {len(commands)}": text for where, text in seen.items()}
    return said


def processes(agent: int) -> dict[str, str]:
    """Return the command lines of an agent and its children, and the children's environments."""
    agent_command = psutil.Process(agent).cmdline()
    found = {"ps of the agent": " ".join(agent_command)}
    for child in psutil.Process(agent).children(recursive=True):
        with contextlib.suppress(psutil.Error):
            command = child.cmdline()
            # Between fork and exec, a child still shows the agent's command line and environment.
            if command != agent_command:
                found[f"ps of its child {child.pid}"] = f"{command} {child.environ()}"
    return found


def collect_files(directory: Path) -> dict[str, str]:
    """Return the contents by path of all files, except those that must hold a password."""
    files = [
        Path(folder, name)
        for folder, _, names in os.walk(directory)
        for name in names
        if name not in PASSWORD_FILES
    ]
    contents = {}
    for file in filter(Path.is_file, files):
        with contextlib.suppress(FileNotFoundError):  # running agents rename their lease files
            contents[str(file.relative_to(directory))] = file.read_text(errors="replace")
    return contents


async def test_no_password_appears_in_reprs_or_tracebacks() -> None:
    """This covers all live `leader` and `redis` objects, all tasks, and an error with its causes."""
    with quorum_of(1) as quorum:
        require_password(quorum, 0)
        url = f"{quorum.urls[0]}?db=1"
        good = url.replace("unix://", f"unix://:{percent_encoded(IN_URL)}@")
        async with (
            lease_client(good) as hand,
            lease_client(url, credentials=RedisCredentials("u", IN_FILE)) as refused,
        ):
            await hand.send()
            listening = asyncio.create_task(subscribe_to_cluster(hand.instance, lambda _notice: None))
            with pytest.raises(RedisRefusalError) as error:
                await refused.send()
            printed = traceback.format_exception(error.value)
            printed += [repr(task) for task in asyncio.all_tasks()]
            ours = [
                each
                for each in gc.get_objects()
                if str(type(each).__module__).startswith(("leader.", "redis."))
            ]
            printed += [repr(each) for each in ours]
            listening.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await listening
    assert {"RedisConnection", "RedisServerClient", "RedisEndpoint", "RedisCredentials"} <= {
        type(each).__name__ for each in ours
    }
    assert not [text for text in printed if WORD in text or ENCODED_WORD in text.lower()]
