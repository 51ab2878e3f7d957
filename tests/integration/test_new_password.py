"""Password rotation on the servers and in the password file needs no reload."""

from pathlib import Path

from leader.demo.local_servers import LocalRedisServers
from tests.support.agents import Settings, quorum_of
from tests.support.lone import standalone_node
from tests.support.polling import until


def set_password(quorum: LocalRedisServers, file: Path, password: str) -> None:
    """Set the only valid password in the file and on the servers, and disconnect the agent."""
    file.write_text(f"{password}\n")
    for index in range(3):
        quorum.execute(
            index, "ACL", "SETUSER", "agent", "on", "resetpass", f">{password}", "~*", "&*", "+@all"
        )
        quorum.execute(index, "CLIENT", "KILL", "USER", "agent")


def is_connected(quorum: LocalRedisServers, index: int) -> bool:
    """Return whether a client is connected to this server as the agent's user."""
    return b" user=agent " in quorum.execute(index, "CLIENT", "LIST")


def test_agent_rereads_its_password_file_on_reconnect() -> None:
    """It leads again without a reload."""
    with quorum_of(3) as quorum, standalone_node(Settings(quorum.urls, "1s")) as node:
        file = node.directory / "password"
        file.touch(0o600)
        set_password(quorum, file, "first")
        text = node.config.read_text()
        node.config.write_text(
            text.replace("[quorum]", f'[quorum]\nusername = "agent"\npassword_file = "{file}"')
        )
        node.start()
        until(node.leads, "the node leads")
        set_password(quorum, file, "second")
        until(
            lambda: all(is_connected(quorum, index) for index in range(3)),
            "the agent has reconnected to all servers",
        )
        until(node.leads, "the node leads")
        assert "re-executes" not in node.log()
