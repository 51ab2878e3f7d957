"""The long-running agent does not load modules that only commands need."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

LOADED_MODULES_SCRIPT = """
import json, sys
from leader.agent.service import AgentProcessRunner
from leader.cli.main import main
AgentProcessRunner.run = lambda self: 0
print(json.dumps([main(["agent", "--config", sys.argv[1]]), sorted(sys.modules)]))
"""
MINIMAL_CONFIG = """cluster = "test"
[quorum]
instances = ["redis://127.0.0.1:1"]
"""


def test_agent_does_not_import_cli_libraries(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The CLI and its option validation would lengthen each reload, which must fit into a lease."""
    monkeypatch.setenv("LEADER_RUNTIME_DIR", str(tmp_path))  # an ordinary user may have no default
    configuration = tmp_path / "leader.toml"
    configuration.write_text(MINIMAL_CONFIG)
    done = subprocess.run(
        [sys.executable, "-c", LOADED_MODULES_SCRIPT, str(configuration)], stdout=subprocess.PIPE, check=True
    )
    code, modules = json.loads(done.stdout)
    assert code == 0
    assert "leader.agent.agent" in modules
    assert not {"typer", "click", "pydantic", "rich", "textual"} & set(modules)


def test_agent_does_not_import_unused_modules_of_its_libraries() -> None:
    """They take about 7 MB. The unknown argument ends the agent after its imports."""
    script = """if True:
        import atexit, sys
        from leader.__main__ import main
        atexit.register(lambda: print(*sys.modules))
        main()
    """
    command = [sys.executable, "-c", script, "agent", "unknown"]
    modules = set(subprocess.run(command, capture_output=True, text=True, check=False).stdout.split())
    assert {"redis.asyncio.connection", "prometheus_client.exposition"} <= modules
    unused = {"redis.cluster", "redis.asyncio.client", "redis.commands.core", "prometheus_client.metrics"}
    assert modules & unused == set()
