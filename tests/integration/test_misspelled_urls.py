"""A URL whose password is taken for a user name, on real servers. It is never shown.

`tests/unit/config/test_url_secrecy.py` has the other spellings.
"""

import json
from pathlib import Path

import pytest

from leader.cli.main import main
from tests.integration.api_responses import ROUTES, body
from tests.support.agents import Cluster, Settings, quorum_of, short_directory
from tests.support.polling import until

pytestmark = pytest.mark.stage("timing")

SECRET = "zqxj"
WEBHOOK_TOKEN = "webhook-token"
"""A secret in a URL's path. `config show` prints it, as the file that it reads does."""
COMMANDS = ("config check", "config show", "quorum", "doctor", "doctor --json", "status", "health", "history")


def with_login(url: str, login: str) -> str:
    """Insert text between a URL's scheme and its address."""
    return url.replace("://", f"://{login}@")


@pytest.mark.parametrize(
    "options",
    [("--requirepass", SECRET), (), ("--rename-command", "AUTH", "OTHER")],
    ids=["with a password", "without one", "quoting the login in its error"],
)
def test_refused_login_appears_in_no_log_route_or_command(options: tuple[str, ...]) -> None:
    """One server is down too. The health check and the alert command fail, and print their URLs."""
    failing = f"echo cannot reach https://app:{SECRET}@localhost/{WEBHOOK_TOKEN}; exit 1"
    more = (
        f'[jobs]\non_trouble = ["{failing}"]\n[fitness]\nfall = 1\ncommand = ["/bin/sh", "-c", "{failing}"]'
    )
    with quorum_of(3, options=options) as quorum, short_directory() as directory:
        logins = (SECRET, f"{SECRET}:{SECRET}", SECRET)
        urls = [with_login(url, login) for url, login in zip(quorum.urls, logins, strict=True)]
        quorum.kill(2)
        with Cluster(directory, Settings(urls, "10s", more=more), "a") as cluster:
            node = cluster.nodes["a"]
            node.environment["LEADER_CONFIG"] = str(node.config)
            until(lambda: all(node.problems().values()), "each server has a problem")
            until(lambda: "cannot reach" in json.dumps(node.status()), "the health check has failed")
            said = {route: body(node, route) for route in (*ROUTES, "/v1/problems")}
            said |= {words: repr(node.run(*words.split())) for words in (*COMMANDS, "config test-alert")}
            node.wait_for_log("the hook echo … exited with 1: cannot reach …")
            said["log"] = node.log()
    assert not {where: text for where, text in said.items() if SECRET in text}
    assert [where for where, text in said.items() if WEBHOOK_TOKEN in text] == ["config show"]
    if "--requirepass" in options:
        assert "redis://:PASSWORD@HOST" in said["log"]


def test_url_with_only_a_user_logs_in_with_the_password_file() -> None:
    """The URL's user overrides `username`. The file is read again at each login."""
    options = ("--user", "agent", "on", f">{SECRET}", "~*", "&*", "+@all")
    with quorum_of(1, options=options) as quorum, short_directory() as directory:
        password = directory / "password"
        password.write_text("outdated")
        cluster = Cluster(directory, Settings([with_login(quorum.urls[0], "agent")]), "a")
        node = cluster.nodes["a"]
        node.config.write_text(node.config.read_text().replace("[quorum]", '[quorum]\nusername = "other"'))
        node.environment["LEADER_PASSWORD_FILE"] = str(password)
        with cluster:
            node.wait_for_log("refuses the password")
            password.write_text(SECRET)
            assert cluster.wait_for_leader() is node


@pytest.mark.parametrize("words", ["", "agent", "status a", "check", "doctor --config", "config show -c"])
def test_url_as_a_stray_argument_is_not_quoted(
    words: str, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Other Redis tools take the server's URL as an argument."""
    monkeypatch.setenv("LEADER_RUNTIME_DIR", str(tmp_path))
    monkeypatch.setenv("LEADER_CRON_ROOT", "none")
    assert main([*words.split(), f"redis://:{SECRET}@127.0.0.1"]) != 0
    assert SECRET not in "".join(capsys.readouterr())
