"""The files of the AWS example agree with each other, and tests can run only loopback copies of them."""

import json
import re

import pytest

from leader.base.durations import SECOND_MS
from leader.guards.options import parse_duration_option
from tests.support.user_data import EXAMPLE, NODE, node_user_data, require_loopback

README = EXAMPLE / "README.md"
MAX_USER_DATA_BYTES = 16_384
"""Source: the EC2 user guide, "Work with instance user data"."""
MAX_HOOK_TIMEOUT_S = 7200
"""Source: the Auto Scaling API reference, PutLifecycleHook."""


@pytest.mark.parametrize(
    "line",
    [
        "endpoint=http://192.0.2.1",
        "endpoint=${ENDPOINT:-http://metadata.example.org}",
        "endpoint=http://[2001:db8::1]/latest",
        "endpoint=http://127.0.0.1.example.org/",
        "endpoint=http://127.0.0.1:80@example.org/",
        "endpoint=https://$host/",
        'instances = ["redis://127.0.0.1:1", "rediss://primary.example.org:6379"]',
        "address=192.0.2.1",
    ],
)
def test_guard_refuses_a_script_that_names_another_host(line: str) -> None:
    """These texts are only checked, and never run."""
    with pytest.raises(ValueError, match="other hosts than loopback"):
        require_loopback(f"#!/bin/sh\n{line}\n")


def test_guard_refuses_the_example_itself_and_a_copy_with_a_remote_server() -> None:
    """A copy with loopback servers passes."""
    with pytest.raises(ValueError, match="other hosts than loopback"):
        require_loopback(NODE.read_text())
    with pytest.raises(ValueError, match=r"\['redis.example.org'\]"):
        node_user_data(["redis://redis.example.org"], {})
    assert 'instances = ["rediss://localhost:1"]' in node_user_data(["rediss://localhost:1"], {})


def test_node_script_fits_the_user_data_limit() -> None:
    """EC2 refuses a longer one."""
    assert NODE.stat().st_size < MAX_USER_DATA_BYTES


def test_readme_policy_allows_exactly_the_calls_of_the_node_script() -> None:
    """An action has the name of its command, except for the download from S3."""
    code = re.sub(r"(?m)^\s*#.*", "", NODE.read_text())
    calls = set(re.findall(r"\baws ([a-z0-9]+) ([a-z-]+)", code))
    needed = {f"{service}:{command.title().replace('-', '')}" for service, command in calls}
    (policy,) = re.findall(r"```json\n(.*?)```", README.read_text(), re.DOTALL)
    allowed = {statement["Action"] for statement in json.loads(policy)["Statement"]}
    assert allowed == needed - {"s3:Cp"} | {"s3:GetObject"}


def test_readme_creates_the_hooks_of_the_node_script_with_time_for_the_drain() -> None:
    """The termination hook outlasts the drain, and the drain's pause outlasts the hook."""
    hooks = dict(
        re.findall(r"--lifecycle-hook-name (\S+).*?--heartbeat-timeout (\d+)", README.read_text(), re.DOTALL)
    )
    assert set(hooks) == set(re.findall(r"complete_hook ([a-z-]+)", NODE.read_text()))
    (durations,) = re.findall(r"leader pause --drain --timeout (\S+) --for (\S+)", NODE.read_text())
    drain_s, pause_s = ((parse_duration_option("", text) or 0) / SECOND_MS for text in durations)
    assert drain_s < int(hooks["leader-terminate"]) < pause_s
    assert max(map(int, hooks.values())) <= MAX_HOOK_TIMEOUT_S
