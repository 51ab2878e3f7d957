"""The manual's installation with pip, as typed."""

import shutil
from collections.abc import Iterator

import pytest

from tests.packaging.bare import readme_script
from tests.packaging.built import download_locked_wheels
from tests.packaging.installed import start_servers, wait_until_leader
from tests.packaging.late_run import assert_missed_run_starts_late
from tests.packaging.machine import SHARED, Machine, machine
from tests.support.node import PROJECT
from tests.support.pages import blocks
from tests.support.polling import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "ip", "redis-server", "cron"),
    pytest.mark.timeout(900),
]


@pytest.fixture
def node() -> Iterator[Machine]:
    """A machine after the manual's commands, run with a strict umask."""
    (recipe,) = blocks("sh", "With pip")
    with machine() as booted:
        ignored = shutil.ignore_patterns(".*", "build", "dist", "__pycache__")
        shutil.copytree(PROJECT, booted.shared / "source", ignore=ignored)
        download_locked_wheels(booted.shared / "wheels")
        offline = f"export PIP_NO_INDEX=1 PIP_FIND_LINKS={SHARED}/wheels"
        booted.do(readme_script(f"cd source; umask 077; {offline}\n{recipe}"), within_s=400)
        yield booted


def test_setup_starts_the_units_and_names_a_guard_that_exists(node: Machine) -> None:
    """The guard is also found outside the PATH, where pipx and uv put it."""
    output = node.do("ip address add 10.0.0.11/32 dev lo; leader setup 10.0.0.11")
    assert "SHELL=/usr/bin/leader-once" in output
    wait_until_leader(node)
    node.do("systemctl start leader-contend@default")
    until(lambda: node.shown("leader-held@default", "ActiveState") == "active", "the bound unit starts")
    assert node.do("systemctl is-enabled leader leader-redis").split() == ["enabled"] * 2

    assert "SHELL=/opt/leader/bin/leader-once" in node.do("rm /usr/bin/leader-once; leader setup")
    without_path = (
        "mv /run/systemd/system /run/systemd/away; rm /usr/bin/leader; /opt/leader/bin/leader setup"
    )
    node.do("systemctl stop leader-contend@default leader leader-redis")
    assert "SHELL=/opt/leader/bin/leader-once" in node.do(without_path)


def test_missed_run_is_detected_and_starts_late(node: Machine) -> None:
    """It is in a user's crontab, which only the scanner's unit can read."""
    start_servers(node)
    assert_missed_run_starts_late(node)
    assert node.succeeds("leader status --safeguards | grep -E '^missed-run-detection +on'")
