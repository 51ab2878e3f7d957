"""Job records, inventories and alerts in a cluster of one released agent and one current agent."""

import json
import time
from collections.abc import Iterable, Iterator
from contextlib import closing

import pytest

from leader import __version__
from leader.api.run_reporting import JobRunLivenessConnection
from leader.job_history.records import HISTORY_SCHEMA
from tests.e2e.released import (
    RELEASES_WITH_CATCH_UP,
    RELEASES_WITH_MUTES,
    RELEASES_WITH_RECORDS,
    RELEASES_WITH_RUN_LOG,
    RELEASES_WITH_RUN_TICKETS,
    RELEASES_WITH_SERVICES,
    Release,
    install_release,
)
from tests.integration.instances_on_servers import admin
from tests.integration.long_leases import seed_released_lease
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.example_jobs import install_crontab
from tests.support.inventories import inventory_of
from tests.support.job_api import claim, problem_kinds, request, run_job, status_of
from tests.support.polling import WAIT_TIMEOUT_S, until
from tests.support.receivers import ALERT_TIMEOUT_S, Receiver, receiver

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("git", "root", "curl"),
    pytest.mark.timeout(480),
]
RETRY_OPTIONS = "--retries", "1", "--retry-delay", "0"
both_directions = pytest.mark.parametrize("names", [("old", "new"), ("new", "old")], ids="-to-".join)


def grouped(commits: Iterable[str]) -> list:
    """Return the parameters that keep each release's tests in one worker."""
    return [pytest.param(it, marks=pytest.mark.xdist_group(f"released-records-{it}")) for it in commits]


without_alert_threshold = pytest.mark.parametrize(
    "commit", grouped(it for it in RELEASES_WITH_RECORDS if it not in RELEASES_WITH_RUN_LOG), indirect=True
)


@pytest.fixture(scope="module", params=grouped(RELEASES_WITH_RECORDS))
def commit(request: pytest.FixtureRequest) -> str:
    """Each release that has shared records. Their tests run side by side."""
    return request.param


@pytest.fixture(scope="module")
def release(commit: str, tmp_path_factory: pytest.TempPathFactory) -> Release:
    """Install the release."""
    return install_release(tmp_path_factory.mktemp("released"), commit)


@pytest.fixture
def pager() -> Iterator[Receiver]:
    """Provide a receiver for notifications."""
    with receiver() as started:
        yield started


@pytest.fixture
def cluster(request: pytest.FixtureRequest, release: Release, pager: Receiver) -> Iterator[Cluster]:
    """Provide the nodes `old` and `new`, whose agents have not started. The parameter is the lease."""
    lease = getattr(request, "param", "4s")
    command = f'curl -fsS --data-raw "$LEADER_TEXT" {pager.url}'
    jobs = f"[jobs]\nkeep_output = true\non_trouble = {json.dumps([command])}"
    with (
        quorum_of(3) as quorum,
        short_directory() as directory,
        Cluster(directory, Settings(quorum.urls, lease, more=jobs), "", quorum) as cluster,
    ):
        seed_released_lease(quorum)
        cluster.add("new")
        cluster.add("old").environment |= {"PYTHONPATH": str(release.library), "PYTHONSAFEPATH": "1"}
        yield cluster


def output_of(node: Node, *arguments: str, code: int = 0) -> str:
    """Run the node's version of `leader`, check its exit code and return its output."""
    result = node.run(*arguments)
    assert result.code == code, result
    return result.output


def hand_over(cluster: Cluster, successor: Node) -> None:
    """Make `successor` the leader, after checking that the agents really run different versions."""
    leader = cluster.settle()
    assert cluster.nodes["old"].status()["version"] != cluster.nodes["new"].status()["version"] == __version__
    if leader is not successor:
        output_of(leader, "step-down", "--to", successor.name)
    until(successor.leads, f"{successor} leads")


def create_records(node: Node) -> None:
    """Leave a failed job with output, a job within its gap and a disabled job."""
    output_of(node, "once", "backup", "-c", "echo no such table >&2; exit 3", code=3)
    output_of(node, "once", "daily", "--gap", "24h", "--", "true")
    output_of(node, "job", "disable", "backup", "--reason", "under repair")


def assert_records_apply(node: Node) -> None:
    """Check on the leader that the records of `create_records` are shown and obeyed."""
    # These are three separate records, which arrive in any order.
    fields = ("disabled", "failure", "has_output")
    until(lambda: all(map(status_of(node, "backup").get, fields)), f"{node} has the records")
    backup = status_of(node, "backup")
    assert (backup["failure"]["code"], backup["disabled"]["reason"]) == (3, "under repair")
    assert "no such table" in output_of(node, "job", "logs", "backup")
    assert output_of(node, "once", "backup", "--gap", "1ms", "--", "echo", "ran") == ""
    assert output_of(node, "once", "daily", "--gap", "24h", "--", "echo", "ran") == ""


def test_mark_of_a_first_start_outlasts_a_write_by_the_older_version(cluster: Cluster, commit: str) -> None:
    """A version before 0.7 marks no run, and drops the mark. It is restored, and the record then settles."""
    marks = [commit in RELEASES_WITH_RUN_TICKETS, True]

    def stored_history() -> tuple[str, list[bool]]:
        record = admin(cluster.quorum, "HGET", "leader:test:records", "history/pay:default") or ""
        history = HISTORY_SCHEMA.decode(json.loads(record[record.index("[") :]))
        return record, [run.is_first_start for run in history.runs if run.state == "done"]

    for node in (cluster.nodes["new"], cluster.nodes["old"]):
        hand_over(cluster, node)
        output_of(node, "once", "pay", "--gap", "1ms", "--", "true")
    until(lambda: stored_history()[1] == marks, "both runs are stored, each with the mark of its version")
    until(lambda: len(status_of(cluster.nodes["old"], "pay")["runs"]) == 2, "the older node lists both")

    def has_settled() -> bool:
        before = stored_history()
        time.sleep(3)  # longer than any delayed write
        return stored_history() == before and before[1] == marks

    until(has_settled, "the record is no longer rewritten")


@both_directions
def test_job_records_apply_on_the_other_version(cluster: Cluster, names: tuple[str, str]) -> None:
    """Neither version counts the other as outdated, so both allow job control."""
    writer, reader = (cluster.nodes[name] for name in names)
    hand_over(cluster, writer)
    create_records(writer)
    hand_over(cluster, reader)
    assert_records_apply(reader)
    output_of(reader, "job", "enable", "backup")
    until(lambda: status_of(writer, "backup")["disabled"] is None, f"{writer} sees the job enabled")
    assert request(reader, "/v1/job-status")[1]["outdated_nodes"] == []


@both_directions
def test_state_directory_opens_in_the_other_version(cluster: Cluster, names: tuple[str, str]) -> None:
    """The servers lose their data, so the records can only come from the disk."""
    node, other = (cluster.nodes[name] for name in names)
    node.start()
    until(node.leads, f"{node} leads")
    create_records(node)
    assert node.stop() == 0
    for index in range(3):
        cluster.quorum.restart(index, keep_data=False)
    node.environment = other.environment
    node.start()
    until(node.leads, "the other version leads")
    assert_records_apply(node)


@both_directions
def test_job_commands_work_against_the_other_versions_agent(cluster: Cluster, names: tuple[str, str]) -> None:
    """That is the state between replacing the files and reloading the agent."""
    node, other = (cluster.nodes[name] for name in names)
    node.start()
    until(node.leads, f"{node} leads")
    node.environment = other.environment
    create_records(node)
    assert_records_apply(node)
    assert "failed" in output_of(node, "jobs", "backup")
    assert "daily" in output_of(node, "jobs")
    output_of(node, "config", "test-alert")


def wait_for_history(node: Node, job: str, *states: str) -> None:
    """Wait until the node lists exactly these runs of the job, newest first."""
    until(lambda: status_of(node, job)["recent"] == list(states), f"{node} lists {job} as {states}")


@pytest.mark.parametrize("cluster", ["20s"], indirect=True)
def test_released_agent_keeps_retried_stopped_and_forced_runs_without_alert(
    cluster: Cluster, pager: Receiver, commit: str
) -> None:
    """It leads during the forced runs, so it would send any alert. A new term would end the retries."""
    new, old = cluster.nodes["new"], cluster.nodes["old"]
    for node in (new, old):
        node.start()
    hand_over(cluster, new)

    def run_and_stop(job: str, *options: str) -> None:
        guard = new.begin("once", job, *options, "--", "sleep", "600")
        wait_for_history(old, job, "running")
        output_of(new, "job", "stop", job, "--timeout=30s")
        assert guard.wait(WAIT_TIMEOUT_S) == 75

    output_of(new, "once", "retried", *RETRY_OPTIONS, "-c", "[ $LEADER_ATTEMPT = 2 ]")
    run_and_stop("long-scheduled")
    hand_over(cluster, old)
    output_of(new, "once", "forced", "--force", "--", "true")
    run_and_stop("long-forced", "--force")
    results = {"retried": "done", "long-scheduled": "stopped", "forced": "done", "long-forced": "stopped"}
    for job, state in results.items():
        wait_for_history(old, job, state)
    # The alert about a later failure shows that no earlier one is pending.
    run_job(old, "marker", 1)
    until(lambda: "marker" in pager.heard[-1], "the marker's alert arrives", ALERT_TIMEOUT_S)
    assert [job for job in results if job in "".join(pager.heard)] == []
    # The released agent rewrites each history, which must keep the earlier run.
    for job, state in results.items():
        run_job(old, job)
        wait_for_history(new, job, "done", state)
    assert list(request(new, "/v1/job-attempts/retried")[1]["attempts"].values()) == [2]
    if commit in RELEASES_WITH_CATCH_UP:
        guard = old.begin("once", "older", "--", "sleep", "600")
        wait_for_history(new, "older", "running")
        output_of(new, "job", "stop", "older", "--timeout=30s")
        assert guard.wait(WAIT_TIMEOUT_S) == 75
        return
    _, run = claim(old, "older")
    with closing(JobRunLivenessConnection(run)) as connection:
        connection.maintain()
        wait_for_history(new, "older", "running")
        refused = new.run("job", "stop", "older", "--timeout=30s")
    assert "older version of leader on old cannot stop" in refused.stderr


@pytest.mark.parametrize("cluster", ["20s"], indirect=True)
@both_directions
def test_failed_job_is_retried_only_if_guard_and_agent_support_it(
    cluster: Cluster, names: tuple[str, str], commit: str
) -> None:
    """Retries and the exit code of a repeated call need version 0.3 on both sides."""
    node, other = (cluster.nodes[name] for name in names)
    node.start()
    until(node.leads, f"{node} leads")
    node.environment = other.environment
    has_retries = commit in RELEASES_WITH_CATCH_UP
    options = RETRY_OPTIONS if has_retries or other.name == "new" else ()
    result = node.run("once", "upload", *options, "-c", "echo ran; exit 3")
    assert (result.code, result.output) == (3, "ran\n" * (2 if has_retries else 1))
    assert ("too old for retries" in result.stderr) == (bool(options) and not has_retries)
    repeated = node.run("once", "upload", "--", "echo", "ran")
    assert (repeated.code, repeated.output) == (3 if has_retries else 0, "")
    assert has_retries or repeated.stderr == ""
    wait_for_history(node, "upload", "failed")


def test_job_documents_match_the_released_schemas(cluster: Cluster, release: Release, commit: str) -> None:
    """These documents are newer than the ones that test_released.py checks."""
    node = cluster.nodes["new"]
    install_crontab(node, "0 3 29 2 * root leader once backup -- true\n")
    node.start()
    until(node.leads, f"{node} leads")
    inventory_of(node)
    create_records(node)
    run_job(node, "pay", 3)
    later = ("features", "safeguards") if commit in RELEASES_WITH_CATCH_UP else ()
    later += ("annotations",) if commit in RELEASES_WITH_MUTES else ()
    later += ("services",) if commit in RELEASES_WITH_SERVICES else ()
    later += ("runs",) if commit in RELEASES_WITH_RUN_LOG else ()
    for name in ("job-status", "inventory", "problems", "uncertain-runs", *later):
        release.check_schema(request(node, f"/v1/{name}")[1], name)
    release.check_schema(request(node, "/v1/job-status/backup")[1], "job-status")


def test_each_version_reads_the_others_inventory(cluster: Cluster) -> None:
    """The crontabs differ, so each agent must fetch the other's inventory from the servers."""
    for node in cluster.nodes.values():
        install_crontab(node, f"0 3 29 2 * root leader once only-{node} -- true\n")
    cluster.settle()
    for node in cluster.nodes.values():
        (other,) = cluster.others(node)
        (line,) = inventory_of(node, seen_by=other)["lines"]
        (own,) = inventory_of(node)["lines"]
        assert line["job"] == f"only-{node}"
        assert line == own


@both_directions
def test_alert_is_resolved_but_not_repeated_by_the_other_version(
    cluster: Cluster, pager: Receiver, names: tuple[str, str]
) -> None:
    """The leader sends the notifications, so the sender changes between the failure and the recovery."""
    first, second = (cluster.nodes[name] for name in names)
    hand_over(cluster, first)
    run_job(first, "pay", 3)
    # Delivery is at least once: until the next sender has the record of it, a repeat would be correct.
    records = second.state / "records-test.log"
    until(lambda: '"deliveries":{"' in records.read_text(), "the delivery is recorded", ALERT_TIMEOUT_S)
    hand_over(cluster, second)
    run_job(second, "pay")
    until(lambda: "pay has recovered" in pager.heard[-1], "the recovery arrives", ALERT_TIMEOUT_S)
    alert, recovery = pager.heard
    assert f"pay failed on {first}" in alert
    assert "failed on" not in recovery


def fail_with_threshold(node: Node, threshold: int) -> None:
    """Let the job `rates` fail once under the current guard, whatever the version of the node's agent."""
    environment, node.environment = node.environment, node.environment | {"PYTHONPATH": ""}
    output_of(node, "once", "rates", "--gap=1ms", f"--alert-after={threshold}", "-c", "exit 3", code=3)
    node.environment = environment


@pytest.mark.parametrize("cluster", ["20s"], indirect=True)
@without_alert_threshold
def test_alert_threshold_counts_as_one_on_a_released_agent(cluster: Cluster) -> None:
    """It reads an inventory with the option, and accepts a result with it."""
    new, old = cluster.nodes["new"], cluster.nodes["old"]
    install_crontab(new, "0 3 29 2 * root leader once rates --alert-after 3 -- true\n")
    install_crontab(old, "0 3 29 2 * root leader once rates -- true\n")
    hand_over(cluster, old)
    assert [line["job"] for line in inventory_of(new, seen_by=old)["lines"]] == ["rates"]
    fail_with_threshold(old, 3)
    until(lambda: all("failed" in problem_kinds(node) for node in (old, new)), "both list the failure")


@pytest.mark.parametrize("cluster", ["20s"], indirect=True)
@without_alert_threshold
def test_released_agents_alert_about_a_tolerated_failure_is_not_falsely_resolved(
    cluster: Cluster, pager: Receiver, commit: str
) -> None:
    """It reads the run's details, but not their mark, so it raises the alert when it leads."""
    new, old = cluster.nodes["new"], cluster.nodes["old"]
    hand_over(cluster, new)
    output_of(new, "once", "rates", "--alert-after=3", *RETRY_OPTIONS, "-c", "exit 3", code=3)
    if commit in RELEASES_WITH_CATCH_UP:
        until(lambda: request(old, "/v1/job-attempts/rates")[1]["attempts"], "the old agent has the details")
    hand_over(cluster, old)
    records = new.state / "records-test.log"
    until(lambda: '"deliveries":{"' in records.read_text(), "the delivery is recorded", ALERT_TIMEOUT_S)
    hand_over(cluster, new)
    fail_with_threshold(new, 3)
    assert "failed" not in problem_kinds(new)
    # The alert about a later failure shows that no recovery is pending.
    run_job(new, "marker", 1)
    until(lambda: "marker" in pager.heard[-1], "the marker's alert arrives", ALERT_TIMEOUT_S)
    (alert,) = [text for text in pager.heard if "rates" in text]
    assert "rates failed on new" in alert
