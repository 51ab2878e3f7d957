"""The variables for the [jobs] and [api] keys."""

import pytest

from leader.config.load import from_document

DOCUMENT = {
    "cluster": "test",
    "quorum": {"instances": ["redis://redis"]},
    "jobs": {"on_trouble": ["one", "two"], "keep_output": True},
}


def test_alert_command_and_port_override_the_file():
    """The command is one shell line, whatever its commas and brackets."""
    command = '[ -n "$LEADER_JOBS" ] && mail a@example.org, b@example.org'
    config = from_document(DOCUMENT, "file", {"LEADER_ON_TROUBLE": command, "LEADER_LISTEN": "[::]:8009"})
    assert (config.jobs.on_trouble, config.api.listen) == ((command,), "[::]:8009")


@pytest.mark.parametrize(
    ("text", "expected"), [("true", True), ("True ", True), ("1", True), ("false", False), ("0", False)]
)
def test_flags_accept_the_usual_spellings(text, expected):
    """YAML tools write booleans in several ways."""
    jobs = from_document(DOCUMENT, "file", {"LEADER_KEEP_OUTPUT": text, "LEADER_LOG_OUTPUT": text}).jobs
    assert (jobs.keep_output, jobs.log_output) == (expected, expected)
