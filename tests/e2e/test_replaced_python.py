"""After an OS upgrade has replaced an environment's Python, no exit code looks like an answer."""

import sys
import venv
from pathlib import Path

import pytest

from tests.support.node import PROJECT
from tests.support.processes import run

EXIT_CODES = {
    "leader is-leader": 3,
    "leader status": 3,
    "leader agent": 3,
    "leader health": 3,
    "leader health --live": 1,
    "leader health --timeout 1s --ready": 1,
    "leader once job -- true": 75,
    "leader run -- true": 75,
    "leader fence file -- true": 75,
    "leader-once -c true": 75,
}


@pytest.fixture(scope="module", params=["another version", "removed"])
def environment(request, tmp_path_factory) -> Path:
    """Return an environment with the scripts. Like a newer Python, its own finds no library."""
    directory = tmp_path_factory.mktemp("environment")
    venv.create(directory, symlinks=True)
    for script in (PROJECT / "packaging/bin").iterdir():
        copy = directory / "bin" / script.name
        copy.write_text(script.read_text().replace("#!python", f"#!{directory}/bin/python", 1))
        copy.chmod(0o755)
    if request.param == "removed":
        (directory / "bin/python").unlink()
        (directory / "bin/python").symlink_to(f"{sys.executable}-removed")
    return directory


@pytest.mark.parametrize("command", EXIT_CODES)
def test_command_prints_one_sentence_with_the_repair(environment, command):
    """Only `leader health` prints it on standard output, where monitors read it."""
    result = run(f"{environment}/bin/{command}".split(), {"LEADER_SOCKET": str(environment / "none.sock")})
    is_check = command == "leader health"
    message, other = (result.output, result.stderr) if is_check else (result.stderr, result.output)
    assert (result.code, message.count("\n"), other) == (EXIT_CODES[command], 1, "")
    assert message.startswith("LEADER UNKNOWN - " if is_check else "leader: ")
    assert str(environment) in message
    assert "reinstall leader" in message
