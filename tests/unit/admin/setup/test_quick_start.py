"""The README's settings work on every kind of configuration file that setup has written."""

from pathlib import Path

import pytest
from typer.testing import CliRunner

from leader.admin.reconfigure import setting_host
from leader.admin.setup.files import render_configuration
from leader.cli.config import config as app
from leader.config.load import load, load_for_redis_server
from leader.errors import ConfigurationError
from tests.support.quick_start import ALERTS, PERMIT

URLS = [f"redis://10.0.{number}.11:7380" for number in range(3)]
ENDS_WITH_QUORUM = render_configuration(URLS, "", password=False, certificate=False)
ENDS_WITH_JOBS = ENDS_WITH_QUORUM + "\n[jobs]\nkeep_output = true\n"
OBSERVER = ENDS_WITH_JOBS + "\n[node]\nobserver = true\n"
FILES = {
    "own servers": ENDS_WITH_JOBS,
    "external servers or upgraded from 0.1": ENDS_WITH_QUORUM,
    "observer": OBSERVER,
    "no final newline": OBSERVER.rstrip(),
}


@pytest.mark.parametrize("text", FILES.values(), ids=FILES)
def test_readme_settings_load_and_change_nothing_else(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str
) -> None:
    """The README's commands work whichever table comes last."""
    file = tmp_path / "leader.toml"
    file.write_text(text)
    monkeypatch.setenv("LEADER_CONFIG", str(file))
    monkeypatch.setattr(setting_host, "fetch_running_quorum", lambda: None)
    before = load(str(file), {})
    for line in (ALERTS + PERMIT).replace("\\\n", "").splitlines():
        assert CliRunner().invoke(app, line.removeprefix("leader config ")).exit_code == 0
    after = load(str(file), {})
    assert (len(after.jobs.on_trouble), after.jobs.users) == (1, ("deploy",))
    assert after.jobs.keep_output == before.jobs.keep_output
    assert (after.node, after.quorum) == (before.node, before.quorum)


def test_redis_server_ignores_a_mistake_in_the_agent_settings(tmp_path: Path) -> None:
    """The agent refuses the file, but this machine keeps its vote."""
    file = tmp_path / "leader.toml"
    file.write_text(OBSERVER + "on_trouble = ['true']\n")
    with pytest.raises(ConfigurationError, match=r"node\.on_trouble"):
        load(str(file), {})
    config = load_for_redis_server(str(file))
    assert (config.cluster, len(config.quorum.instances)) == ("prod", len(URLS))


def test_redis_server_refuses_a_mistake_in_the_quorum_settings(tmp_path: Path) -> None:
    """A misspelled key there may be one that the server needs."""
    file = tmp_path / "leader.toml"
    file.write_text(ENDS_WITH_QUORUM + 'pasword_file = "password"\n')
    with pytest.raises(ConfigurationError, match="pasword_file"):
        load_for_redis_server(str(file))
