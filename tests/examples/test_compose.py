"""The real Compose reads the files of the container guide. That needs no engine."""

import json
import re
import subprocess

import pytest

from tests.support.node import PROJECT
from tests.support.requirements import skip_for

COMPOSE = PROJECT / "build/compose/bin/docker-compose"
GUIDE = (PROJECT / "leader/manual/guide/containers.md").read_text()


def block(language: str) -> str:
    """Return the guide's first code block in a language."""
    return re.search(rf"```{language}\n(.*?)```", GUIDE, re.DOTALL)[1]


def test_guides_service_gets_its_variables_unchanged(tmp_path):
    """By default, Compose would replace `$LEADER_TEXT` with nothing."""
    if not COMPOSE.exists():
        skip_for(".ci/compose")
    (tmp_path / "cron.env").write_text(block("ini"))
    (tmp_path / "compose.yaml").write_text(block("yaml"))
    environment = {"DOCKER_HOST": f"unix://{tmp_path}/absent.sock", "HOME": str(tmp_path)}
    printed = subprocess.check_output([COMPOSE, "config", "--format=json"], cwd=tmp_path, env=environment)
    # Its output is a compose file again, in which $$ stands for $.
    variables = json.loads(printed.replace(b"$$", b"$"))["services"]["cron"]["environment"]
    assert variables == dict(line.split("=", 1) for line in block("ini").splitlines())


@pytest.mark.parametrize(
    "dockerfile",
    [block("dockerfile"), (PROJECT / "packaging/container/Dockerfile").read_text()],
    ids=["guide", "trial"],
)
def test_dockerfile_sets_its_own_stop_signal(dockerfile):
    """An image that is built on php:apache would inherit SIGWINCH."""
    assert "\nSTOPSIGNAL SIGTERM\n" in dockerfile.rpartition("FROM ")[2]


def test_guides_containers_have_a_restart_policy():
    """By default, Docker restarts no container, so all jobs would stop after a reboot."""
    commands = re.findall(r"(?m)^docker run -d .*", GUIDE)
    assert commands
    assert [command for command in commands if " --restart unless-stopped " not in command] == []
    assert "\n    restart: unless-stopped\n" in block("yaml")
