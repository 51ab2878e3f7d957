"""What an agent keeps in its memory for months: nothing that only commands need."""

import json
import subprocess
import sys
from pathlib import Path

SEEN = """
import json, sys
from leader.agent.service import AgentProcessRunner
from leader.cli.main import main
AgentProcessRunner.run = lambda self: 0
print(json.dumps([main(["agent", "--config", sys.argv[1]]), sorted(sys.modules)]))
"""
DEFERRED = """
import json, sys
from leader.__main__ import main
from leader.cli import main as command_line

def create_connection():
    from leader.cli import agent
    from leader.instances.connection import RedisConnection
    from leader.instances.endpoint import RedisCredentials, RedisEndpoint
    RedisConnection(RedisEndpoint.from_url("redis://127.0.0.1:1", RedisCredentials()), None, 1)
    modules = sorted(sys.modules)
    from importlib.metadata import version
    print(json.dumps([modules, version("redis") == sys.modules["redis"].utils.get_lib_version()]))

command_line.main = create_connection
main()
"""
MINIMAL = """cluster = "test"
[quorum]
instances = ["redis://127.0.0.1:1"]
"""


def test_an_agent_loads_neither_the_command_line_nor_what_renders_metrics(tmp_path: Path) -> None:
    """The one, with what checks its options, is ten megabytes; the other is for those that are scraped."""
    configuration = tmp_path / "leader.toml"
    configuration.write_text(MINIMAL)
    done = subprocess.run(
        [sys.executable, "-c", SEEN, str(configuration)], stdout=subprocess.PIPE, check=True
    )
    code, modules = json.loads(done.stdout)
    assert code == 0
    assert "leader.agent.agent" in modules
    assert not {"typer", "click", "pydantic", "rich", "textual", "prometheus_client"} & set(modules)


def test_an_agent_loads_package_metadata_only_when_it_is_used() -> None:
    """It brings the mail and ZIP modules with it."""
    done = subprocess.run([sys.executable, "-c", DEFERRED, "agent"], stdout=subprocess.PIPE, check=True)
    modules, is_usable = json.loads(done.stdout)
    assert not {"email", "zipfile"} & set(modules)
    assert is_usable
