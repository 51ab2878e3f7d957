"""The error of an alert command is shown to all users, so it must not quote the command's tokens."""

import pytest

from leader.alerts.notifications import hide_secrets


@pytest.mark.parametrize(
    ("command", "output", "shown"),
    [
        ("apprise --config /etc/urls", "Unparseable URL ntfys://tk_1@example.org/ops", "Unparseable URL ***"),
        ("curl -H 'Authorization: Bearer tk_4f9a2c71' host", "bad token tk_4f9a2c71", "bad token ***"),
        ("TOKEN=tk_4f9a2c71 send-alert", "bad token tk_4f9a2c71", "bad token ***"),
        ("send-alert --key=tk_4f9a2c71", "sh: send-alert: not found", "sh: send-alert: not found"),
        ("curl -f https://example.org/ops", "curl: (22) error: 413", "curl: (22) error: 413"),
    ],
)
def test_shared_error_hides_tokens_but_keeps_the_cause(command: str, output: str, shown: str) -> None:
    """The program's name stays, because a missing program is the most common cause."""
    assert hide_secrets(output, command) == shown
