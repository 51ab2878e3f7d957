"""A password is changed on the servers and in its file: the agent need not be told."""

from pathlib import Path

from leader.demo.local_servers import LocalRedisServers
from tests.support.agents import Settings, quorum_of
from tests.support.lone import standalone_node
from tests.support.polling import until


def change(quorum: LocalRedisServers, file: Path, password: str) -> None:
    """Let the servers take this one alone, from whoever connects now, and write it down."""
    file.write_text(f"{password}\n")
    for index in range(3):
        quorum.execute(
            index, "ACL", "SETUSER", "agent", "on", "resetpass", f">{password}", "~*", "&*", "+@all"
        )
        quorum.execute(index, "CLIENT", "KILL", "USER", "agent")


def is_in(quorum: LocalRedisServers, index: int) -> bool:
    """Whether somebody is connected there as the agent's user."""
    return b" user=agent " in quorum.execute(index, "CLIENT", "LIST")


def test_an_agent_logs_in_with_what_its_file_says_now() -> None:
    """Nobody reloads it, and it leads as before."""
    with quorum_of(3) as quorum, standalone_node(Settings(quorum.urls, "1s")) as node:
        file = node.directory / "password"
        file.touch(0o600)
        change(quorum, file, "first")
        text = node.config.read_text()
        node.config.write_text(
            text.replace("[quorum]", f'[quorum]\nusername = "agent"\npassword_file = "{file}"')
        )
        node.start()
        until(node.leads, "it leads")
        change(quorum, file, "second")
        until(lambda: all(is_in(quorum, index) for index in range(3)), "all let it in again")
        until(node.leads, "it leads")
        assert "re-executes" not in node.log()
