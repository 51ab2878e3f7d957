"""Configuration values that load, but cannot work as they are written."""

import tomllib
from pathlib import Path

import pytest
from typer.testing import CliRunner

from leader.api.queries import ReadOnlyAgentClient
from leader.cli.config import config as config_command
from leader.cli.doctor import check_configuration
from leader.config.load import from_document, load
from leader.doctor.configuration import check_values
from leader.election.configuration import compatibility_key
from leader.election.rules.reload_policy import ActiveQuorumConfig
from leader.errors import ConfigurationError

BASE = 'cluster = "c"\nnode.name = "a"\nquorum.instances = ["redis://10.0.0.11"]\n'
ONE_STRING = 'fitness.command = ["test -f /etc/passwd"]'


def diagnose(setting: str) -> list[str]:
    """Return the text of each finding for a configuration with this setting."""
    findings = check_values(from_document(tomllib.loads(BASE + setting), "leader.toml"))
    return [f"{finding.what}: {finding.remedy}" for finding in findings]


@pytest.mark.parametrize(
    ("setting", "expected"),
    [
        (ONE_STRING, "whole first string"),
        ('fitness.command = ["/bin/sh -c true"]', "whole first string"),
        ('fitness.command = ["/nowhere/check"]', "missing or not executable"),
        ('fitness.command = ["/etc/passwd"]', "missing or not executable"),
        ('fitness.command = ["no-such-check"]', "missing or not executable"),
        ('jobs.on_trouble = ["/usr/bin/tee", "-a", "/srv/log"]', "string 2 of jobs.on_trouble"),
        ('elections.x.on_gained = ["touch", "/nowhere/flag"]', "string 2 of elections.x.on_gained"),
        ('elections.x.on_lost = ["/nowhere/hook", "--stop"]', "string 2 of elections.x.on_lost"),
        ('jobs.users = ["www-data, deploy"]', "set jobs.users www-data deploy`"),
        ('jobs.users = ["www-data deploy"]', "set jobs.users www-data deploy`"),
        ('fitness.required_mounts = ["/srv, /data"]', "required_mounts /srv /data`"),
        ('fitness.required_mounts = ["srv"]', "not an absolute path"),
        ('fitness.required_processes = ["nginx,php"]', "required_processes nginx php`"),
    ],
)
def test_value_that_cannot_work_is_reported(setting: str, expected: str) -> None:
    """The configuration still loads."""
    (finding,) = diagnose(setting)
    assert expected in finding


@pytest.mark.parametrize(
    "setting",
    [
        'fitness.command = ["/bin/sh", "-c", "test -f /etc/passwd"]',
        'fitness.command = ["sh", "check.sh"]',
        'fitness.command = ["./relative-check"]',
        'jobs.on_trouble = ["true", "echo -n done"]',
        'elections.x.on_gained = ["/nowhere/first", "/nowhere/second"]',
        'jobs.users = ["root", "not-created-yet"]',
        'fitness.required_mounts = ["/srv/shared files"]',
        'fitness.required_processes = ["tmux: server"]',
    ],
)
def test_similar_correct_value_is_not_reported(setting: str) -> None:
    """A warning would change the doctor's exit code."""
    assert diagnose(setting) == []


def test_health_check_program_may_have_a_space_in_its_path(tmp_path: Path) -> None:
    """It is not mistaken for a command line."""
    (tmp_path / "my check").touch(0o755)
    assert diagnose(f'fitness.command = ["{tmp_path}/my check"]') == []


def test_doctor_reports_the_configuration_values(tmp_path: Path) -> None:
    """It continues with the loaded configuration."""
    file = tmp_path / "leader.toml"
    file.write_text(BASE + ONE_STRING)
    config, findings = check_configuration(str(file))
    assert config is not None
    assert "configuration-command" in {finding.code for finding in findings}


@pytest.mark.parametrize(
    ("setting", "agent", "main_pid", "is_refused"),
    [
        (ONE_STRING, "healthy", "", True),
        (ONE_STRING, "unhealthy", "", False),
        (ONE_STRING, "absent", "", False),
        ('fitness.command = ["no-such-check"]', "healthy", "", False),
        ('fitness.command = ["no-such-check"]', "healthy", "7", True),
    ],
)
def test_config_check_fails_only_if_a_reload_would_make_the_node_unhealthy(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    setting: str,
    agent: str,
    main_pid: str,
    *,
    is_refused: bool,
) -> None:
    """Otherwise it warns. Outside systemd's reload, the agent may have another PATH."""
    file = tmp_path / "leader.toml"
    file.write_text(BASE + setting)
    running = ActiveQuorumConfig(
        "c", str(file), compatibility_key(load(str(file), {})), usable=True, generations={}
    )
    monkeypatch.setattr(
        "leader.cli.config.fetch_running_quorum", lambda: None if agent == "absent" else running
    )
    monkeypatch.setattr(ReadOnlyAgentClient, "status", lambda _: {"unfit": "ill" * (agent == "unhealthy")})
    monkeypatch.delenv("MAINPID", raising=False)
    if main_pid:
        monkeypatch.setenv("MAINPID", main_pid)
    result = CliRunner().invoke(config_command, ["check", "--config", str(file)])
    assert isinstance(result.exception, ConfigurationError) == is_refused
    assert ("warning: fitness.command cannot start" in result.output) != is_refused
