"""The long-running agent does not load modules that only commands need."""

import json
import subprocess
import sys
from pathlib import Path

LOADED_MODULES_SCRIPT = """
import json, sys
from leader.agent.service import AgentProcessRunner
from leader.cli.main import main
AgentProcessRunner.run = lambda self: 0
print(json.dumps([main(["agent", "--config", sys.argv[1]]), sorted(sys.modules)]))
"""
DEFERRED_METADATA_SCRIPT = """
import json, sys
from leader.__main__ import main
from leader.cli import main as command_line

def create_connection():
    from leader.cli import agent
    from leader.redis_client.connection import RedisConnection
    from leader.redis_client.endpoint import RedisCredentials, RedisEndpoint
    RedisConnection(RedisEndpoint.from_url("redis://127.0.0.1:1", RedisCredentials()), None, 1)
    modules = sorted(sys.modules)
    from importlib.metadata import version
    print(json.dumps([modules, version("redis") == sys.modules["redis"].utils.get_lib_version()]))

command_line.main = create_connection
main()
"""
MINIMAL_CONFIG = """cluster = "test"
[quorum]
instances = ["redis://127.0.0.1:1"]
"""


def test_agent_imports_neither_cli_nor_metrics_libraries(tmp_path: Path) -> None:
    """The CLI and its option validation take ten megabytes. Only scraped agents need the metrics library."""
    configuration = tmp_path / "leader.toml"
    configuration.write_text(MINIMAL_CONFIG)
    done = subprocess.run(
        [sys.executable, "-c", LOADED_MODULES_SCRIPT, str(configuration)], stdout=subprocess.PIPE, check=True
    )
    code, modules = json.loads(done.stdout)
    assert code == 0
    assert "leader.agent.agent" in modules
    assert not {"typer", "click", "pydantic", "rich", "textual", "prometheus_client"} & set(modules)


def test_agent_loads_package_metadata_only_when_it_is_used() -> None:
    """Importing it also loads the email and ZIP modules."""
    done = subprocess.run(
        [sys.executable, "-c", DEFERRED_METADATA_SCRIPT, "agent"], stdout=subprocess.PIPE, check=True
    )
    modules, is_usable = json.loads(done.stdout)
    assert not {"email", "zipfile"} & set(modules)
    assert is_usable
