"""The notification examples, with receivers on loopback."""

import json
import os
import re
import ssl
import subprocess
import sys
from collections.abc import Iterator
from email.message import Message
from pathlib import Path

import pytest

from tests.examples.as_told import shell
from tests.support.agents import Cluster, Settings, quorum_of, short_directory
from tests.support.certificates import Authority
from tests.support.examples import example
from tests.support.mail import Mailbox
from tests.support.polling import until
from tests.support.receivers import ALERT_TIMEOUT_S, Receiver, receiver

pytestmark = [pytest.mark.xdist_group("examples"), pytest.mark.needs("curl", "python3")]
NTFY, SLACK, TEAMS, MAIL = (
    example("messages/ntfy.sh"),
    example("messages/slack.sh"),
    example("messages/teams.sh"),
    example("messages/mail.sh"),
)
APPRISE = example("messages/apprise.sh")
SUMMARY, TEXT = "-job failed", '-job failed: "$HOME" für 100%'
MONITOR = example("messages/monitor.crontab")


@pytest.fixture
def chat() -> Iterator[Receiver]:
    """Run a server that records its requests."""
    with receiver() as found:
        yield found


@pytest.mark.timeout(300)
def test_each_receiver_is_notified_of_failed_job(chat: Receiver, mailbox: Mailbox, tmp_path: Path) -> None:
    """The formats are plain text for a pager, a chat message, a card and a mail."""
    secret = tmp_path / "url"
    secret.write_text(f'url = "{chat.url}"\n')
    commands = [*(f"{script} {secret}" for script in (NTFY, SLACK, TEAMS))]

    def letters() -> list[Message]:
        return [letter for letter in mailbox.letters() if letter["To"] == "ops@example.org"]

    commands.append(f"{MAIL} ops@example.org smtp://{mailbox.address}")
    with quorum_of(3) as quorum, short_directory() as directory:
        settings = Settings(quorum.urls, more=f"[jobs]\non_trouble = {json.dumps(commands)}")
        with Cluster(directory, settings, "a", quorum) as cluster:
            leader = cluster.settle()
            assert leader.run("once", "report", "--", "false").code == 1
            until(lambda: len(chat.heard) == 3 and letters(), "all are notified", ALERT_TIMEOUT_S)
    text, slack, teams = sorted(chat.heard)  # the commands run concurrently
    assert text.startswith("report failed on a with exit code 1 at 20")
    summary = "test: report failed on a with exit code 1"
    assert chat.titles == [summary]
    assert json.loads(slack)["text"] == f"{summary}\n{text}"
    (card,) = json.loads(teams)["attachments"]
    assert card["contentType"] == "application/vnd.microsoft.card.adaptive"
    assert [block["text"] for block in card["content"]["body"]] == [summary, text]
    assert chat.kinds.count("application/json") == 2
    (letter,) = letters()
    assert letter["Subject"] == summary
    assert letter["Date"].datetime.tzinfo
    assert re.fullmatch(r"<[0-9a-f]{32}@a>", letter["Message-ID"])
    assert letter.get_content().strip() == text


def notify(script: Path, settings: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    """Run a script with the variables of a notification."""
    message = {"LEADER_SUMMARY": SUMMARY, "LEADER_TEXT": TEXT, "LEADER_CLUSTER": "test"}
    environment = {"PATH": os.environ["PATH"], "HOME": str(settings.parent), **message, **variables}
    return subprocess.run([script, settings], env=environment, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("script", [NTFY, SLACK, TEAMS], ids=lambda script: script.name)
def test_only_a_2xx_status_counts_as_delivered(script: Path, chat: Receiver, tmp_path: Path) -> None:
    """The agent retries only if the script fails."""
    (tmp_path / "url").write_text(f'url = "{chat.url}"\n')
    for status, code in ((202, 0), (308, 1), (500, 1)):
        chat.status = status
        assert notify(script, tmp_path / "url").returncode == code


@pytest.mark.needs("apprise")
def test_apprise_delivers_to_every_service_or_fails(chat: Receiver, mailbox: Mailbox, tmp_path: Path) -> None:
    """A missing file and a rejected message are failures, so that the agent retries."""
    urls, address = tmp_path / "apprise", chat.url.removeprefix("http://")
    assert notify(APPRISE, urls).returncode != 0
    urls.write_text(
        f"ntfy://{address}/ops?mode=private\nmmost://{address}/token\n"
        f"mailto://{mailbox.address}?from=leader@example.org&to=apprise@example.org\n"
    )
    result = notify(APPRISE, urls)
    assert result.returncode == 0, result.stderr
    assert [json.dumps(TEXT)[1:-1] in body for body in chat.heard] == [True, True]
    (letter,) = (letter for letter in mailbox.letters() if letter["To"] == "apprise@example.org")
    assert letter["Subject"] == SUMMARY
    chat.status = 500
    result = notify(APPRISE, urls)
    assert result.returncode != 0
    assert "500" in result.stderr


@pytest.mark.needs("openssl")
@pytest.mark.parametrize(
    ("url", "response", "path"),
    [
        pytest.param(
            "slack://xoxb-1-token/#ops", b'{"ok":true}', os.defpath, marks=pytest.mark.needs("apprise")
        ),
        ("slack://xoxb-1-token/#ops", b'{"ok":true}', Path(sys.executable).parent),
        ("slack://TA/BB/CC", b"ok", Path(sys.executable).parent),
        ("workflows://localhost/workflow/signature", b"", Path(sys.executable).parent),
    ],
    ids=["Slack with the system's apprise", "Slack", "Slack webhook", "Teams"],
)
def test_apprise_delivers_to_slack_and_teams(url, response, path, tmp_path):
    """Slack's address is fixed, so the receiver acts as the proxy. It forwards nothing."""
    authority, tls = Authority(tmp_path), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue("chat", "DNS:slack.com,DNS:hooks.slack.com,DNS:localhost"))
    (tmp_path / "urls").write_text(url)
    with receiver(tls) as chat:
        chat.response = response
        variables = {"https_proxy": chat.url, "REQUESTS_CA_BUNDLE": str(authority.ca_file)}
        variables["PATH"] = f"{path}:{os.environ['PATH']}"
        result = notify(APPRISE, tmp_path / "urls", **variables)
    assert result.returncode == 0, result.stderr
    (body,) = chat.heard
    assert json.dumps(TEXT)[1:-1] in body


def test_monitor_is_pinged_by_one_node_and_only_after_success(agents: Cluster, chat: Receiver) -> None:
    """Cron runs the line on every node."""
    leader = agents.settle()
    (entry,) = (line for line in MONITOR.read_text().splitlines() if not line.startswith("#"))
    command = entry.split(maxsplit=5)[5].replace("https://monitor.example.org", chat.url)
    for program, calls in (("true", ["/report"]), ("false", ["/report"])):
        line = command.replace("/usr/local/bin/report", program).replace("once report", f"once {program}")
        # A follower that calls first would wait 30 s for the leader's call.
        for node in (leader, *agents.others(leader)):
            shell(node, line)
        assert chat.heard == calls
