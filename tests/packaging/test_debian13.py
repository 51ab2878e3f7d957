"""The package of Debian 12 on Debian 13: with Debian's cron and Redis, and with cronie and Valkey."""

import json
import re
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from leader.base.clock import wall_ms
from tests.packaging.bare import ADDRESSES, PACKAGE, readme_script
from tests.packaging.cluster_setup import leader_of
from tests.packaging.debian import INSTALL_TIMEOUT_S, api_document, debian_machines
from tests.packaging.machine import SHARED, Machine
from tests.packaging.quick_start_steps import (
    RUN_TIMEOUT_S,
    assert_test_alert_arrives,
    assert_top_shows_the_report,
    pasted,
)
from tests.support.polling import until
from tests.support.quick_start import (
    GUARD_WITH_ONCE,
    INSTALL_PACKAGE,
    JOIN,
    LOCAL_ALERTS,
    PERMIT,
    PRINT_TOKEN,
    SET_UP,
)

pytestmark = [
    pytest.mark.stage("debian13"),
    pytest.mark.needs("root", "ip", "nsenter", "unshare"),
    pytest.mark.timeout(900),
]
MINUTE_MS = 60_000
POLL_S = 0.5
"""Each poll starts processes on up to three machines."""

DOTTED_CRONTAB = "/etc/cron.d/dotted.name"
"""cronie loads a file with a dot in its name, and Debian's cron ignores it."""
DOTTED_JOB = "* * * * * root leader once dotted -- touch /var/tmp/dotted\n"


@dataclass(frozen=True, slots=True)
class Variant:
    """A cron and a server. The cron's package and systemd unit have the same name."""

    cron: str
    server_package: str
    server_version: str
    extra_packages: str
    """Installed before leader, so that apt does not choose the default dependencies."""


VARIANTS = [
    pytest.param(Variant("cron", "redis-tools", "Redis 8.0.", ""), id="cron-redis"),
    pytest.param(Variant("cronie", "valkey-tools", "Valkey 8.1.", "cronie valkey-tools"), id="cronie-valkey"),
]


@pytest.mark.parametrize("variant", VARIANTS)
def test_quick_start_cluster_starts_each_run_once_and_survives_a_stopped_cron(
    debian13_root: Path, deb: Path, variant: Variant
) -> None:
    """The steps share one cluster, because each scheduled run takes a minute."""
    with debian_machines(debian13_root, deb, *ADDRESSES[:3]) as nodes:
        for node in nodes:
            install_extra_packages(node, variant)
        follow_quick_start(nodes)
        for node in nodes:
            assert_running_programs(node, variant)

        until(lambda: started_runs(nodes), "cron starts the job", RUN_TIMEOUT_S, poll_s=POLL_S)
        assert_runs_are_unique_and_recorded(nodes)
        assert_top_shows_the_report(nodes[-1])
        assert_test_alert_arrives(nodes[-1])
        for node in nodes:
            inventory = wait_for_scan_of(node, "/etc/cron.d/report")
            assert inventory["complete"]
            assert [line["job"] for line in inventory["lines"]] == ["report"]
            assert critical_findings(node) == []
            assert "leader-catch-up" not in json.dumps(inventory)

        loads_dotted_names = variant.cron == "cronie"
        for node in nodes:
            node.write(DOTTED_CRONTAB, DOTTED_JOB)
        for node in nodes:
            inventory = wait_for_scan_of(node, DOTTED_CRONTAB)
            assert inventory["complete"]
            assert ("dotted" in [line["job"] for line in inventory["lines"]]) == loads_dotted_names

        assert_failover_saves_next_run(nodes, variant)
        assert_runs_are_unique_and_recorded(nodes)
        # The real cron agrees with the inventory about the dialect.
        assert any(node.succeeds("test -e /var/tmp/dotted") for node in nodes) == loads_dotted_names


@pytest.mark.parametrize("variant", VARIANTS)
def test_removal_keeps_the_configuration_and_purge_deletes_it(
    debian13_root: Path, deb: Path, variant: Variant
) -> None:
    """Reinstalling after the removal restarts both services."""
    install = f"apt-get install {SHARED}/{PACKAGE}"
    list_files = "find /etc /run /usr/bin /usr/lib /usr/share /var/lib -name 'leader*'"
    with debian_machines(debian13_root, deb, ADDRESSES[0]) as (node,):
        install_extra_packages(node, variant)
        files_before = node.do(list_files)
        node.do(install, within_s=INSTALL_TIMEOUT_S)
        node.do(f"leader setup {ADDRESSES[0]}")
        until(lambda: node.succeeds("leader is-leader"), "the node leads", poll_s=POLL_S)
        configuration = node.do("cat /etc/leader/leader.toml")

        node.do("apt-get remove leader")
        assert not node.succeeds("command -v leader")
        assert not node.succeeds("systemctl is-active leader leader-redis leader-scan.socket")
        assert node.do("cat /etc/leader/leader.toml") == configuration

        node.do(install, within_s=INSTALL_TIMEOUT_S)
        until(lambda: node.succeeds("leader is-leader"), "the node leads again", poll_s=POLL_S)

        node.do("apt-get purge leader")
        assert node.do(list_files) == files_before
        assert not node.succeeds("getent passwd leader")
        assert not node.succeeds("getent group leader")
        assert node.shown(variant.cron, "ActiveState") == "active"


# Steps.


def install_extra_packages(node: Machine, variant: Variant) -> None:
    """Install the variant's alternatives to the default cron and server."""
    if variant.extra_packages:
        node.do(f"apt-get install {variant.extra_packages}", within_s=INSTALL_TIMEOUT_S)


def follow_quick_start(nodes: list[Machine]) -> None:
    """Set up the README's cluster and its `leader-once` job, with alerts going to a local receiver."""
    # These machines have no network, and must keep their package lists.
    install = INSTALL_PACKAGE.removeprefix("apt update\n")
    for node in nodes:
        node.do(readme_script(install), within_s=INSTALL_TIMEOUT_S)
    token = nodes[0].do(readme_script(SET_UP + PRINT_TOKEN)).splitlines()[-1]
    for count, node in enumerate(nodes[1:], start=2):
        assert f"{count} of 3 Redis servers" in pasted(node, JOIN, token)
    for node in nodes:
        # The file shows each start, independently of the agents' records.
        node.do(readme_script(GUARD_WITH_ONCE.replace(" date\n", " date >> /var/tmp/report\n")))
    for node in nodes:
        # These machines' apt skips recommended packages.
        node.do("apt-get install apprise", within_s=INSTALL_TIMEOUT_S)
        node.do(readme_script(PERMIT + LOCAL_ALERTS), within_s=INSTALL_TIMEOUT_S)


def assert_running_programs(node: Machine, variant: Variant) -> None:
    """Assert that the node is Debian 13, and runs the variant's cron and server."""
    assert node.do(". /etc/os-release; echo $ID $VERSION_ID") == "debian 13"
    assert package_of_service(node, variant.cron) == variant.cron
    assert node.do("pgrep --count --parent 1 --exact 'crond?'") == "1"
    assert package_of_service(node, "leader-redis") == variant.server_package
    # The package of the other server is not installed.
    server_packages = node.do("dpkg-query --search '/usr/bin/*-check-rdb' | cut -d: -f1")
    assert server_packages == variant.server_package

    def sees_three_servers() -> bool:
        # The request fails while the agent restarts after a reload.
        status = node.run("leader status --json").output
        instances = json.loads(status).get("instances", []) if status else []
        return [each["server"].startswith(variant.server_version) for each in instances] == [True] * 3

    until(sees_three_servers, f"three servers report {variant.server_version}", poll_s=POLL_S)


def assert_failover_saves_next_run(nodes: list[Machine], variant: Variant) -> None:
    """Stop the leader's cron, and assert that a new leader starts the next scheduled run."""
    old_leader = until(lambda: leader_of(nodes), "a node leads", poll_s=POLL_S)
    others = [node for node in nodes if node is not old_leader]
    old_leader.do(f"systemctl stop {variant.cron}")
    next_minute = hour_and_minute(wall_ms() + MINUTE_MS)

    def starters() -> list[str]:
        return [name for minute, name in started_runs(nodes) if minute == next_minute]

    names = until(starters, "the next run starts", RUN_TIMEOUT_S, poll_s=POLL_S)
    new_leader = until(lambda: leader_of(others), "another node leads", poll_s=POLL_S)
    assert names == [new_leader.do("hostname")]


def assert_runs_are_unique_and_recorded(nodes: list[Machine]) -> None:
    """Assert that the job started once in each minute since its first run, and that all nodes recorded it."""

    def calls_have_ended() -> bool:
        # The brackets keep the pattern from matching this command's own shell.
        return not any(node.succeeds("pgrep --full '[l]eader[- ]once'") for node in nodes)

    def all_recorded() -> bool:
        started = started_runs(nodes)
        return all(successful_runs(node) == started for node in nodes)

    # A follower's call that is still waiting could start the job a second time.
    until(calls_have_ended, "no guarded call is active", RUN_TIMEOUT_S, poll_s=POLL_S)
    minutes = [minute for minute, _ in started_runs(nodes)]
    assert len(minutes) == len(set(minutes))
    until(all_recorded, "every node has recorded every run", RUN_TIMEOUT_S, poll_s=POLL_S)
    recorded = sorted(run["started_ms"] // MINUTE_MS for run in recorded_runs(nodes[0]))
    assert recorded == list(range(recorded[0], recorded[-1] + 1))


def wait_for_scan_of(node: Machine, crontab: str) -> dict[str, Any]:
    """Return the node's inventory once a line or a finding in it names the crontab."""

    def scanned() -> dict[str, Any] | None:
        inventory = inventory_of(node)
        if inventory is None:
            return None
        files = [entry["file"] for entry in inventory["lines"] + inventory["findings"]]
        return inventory if crontab in files else None

    return until(scanned, f"the agent scans {crontab}", RUN_TIMEOUT_S, poll_s=POLL_S)


# Observations.


def package_of_service(node: Machine, unit: str) -> str:
    """Return the Debian package that owns the executable of a running service."""
    # The link's target starts with the machine's directory on the host, which dpkg does not know.
    target = node.do(f"readlink /proc/{node.shown(unit, 'MainPID')}/exe")
    executable = target[target.rindex("/usr/") :]
    return node.do(f"dpkg-query --search {executable}").partition(":")[0]


def inventory_of(node: Machine) -> dict[str, Any] | None:
    """Return the node's own inventory, or None before its first scan."""
    document = api_document(node, "/v1/inventory")
    (digest,) = [entry["inventory"] for entry in document["nodes"] if entry["name"] == document["node"]]
    return document["inventories"].get(digest)


def critical_findings(node: Machine) -> list[dict[str, str]]:
    """Return the critical findings of `leader doctor`."""
    findings = json.loads(node.run("leader doctor --json").output)["findings"]
    return [finding for finding in findings if finding["severity"] == "critical"]


def hour_and_minute(time_ms: int) -> str:
    """Format a Unix time as `date` does on the machines, which use UTC."""
    return f"{datetime.fromtimestamp(time_ms / 1000, UTC):%H:%M}"


def started_runs(nodes: list[Machine]) -> list[tuple[str, str]]:
    """Return the minute and node of each run, according to the job's own output."""
    runs = []
    for node in nodes:
        name, _, dates = node.run("hostname; cat /var/tmp/report").output.partition("\n")
        runs += [(minute, name) for minute in re.findall(r"(\d\d:\d\d):\d\d", dates)]
    return sorted(runs)


def recorded_runs(node: Machine) -> list[dict[str, Any]]:
    """Return the job's runs in the node's history."""
    (job,) = api_document(node, "/v1/job-status/report")["jobs"]
    return list(job["runs"])


def successful_runs(node: Machine) -> list[tuple[str, str]]:
    """Return the minute and node of each successful run, according to the node's history."""
    done = [run for run in recorded_runs(node) if run["state"] == "done"]
    return sorted((hour_and_minute(run["started_ms"]), run["node"]) for run in done)
