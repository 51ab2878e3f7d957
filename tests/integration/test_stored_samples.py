"""A real agent starts on the stored data of each release, and answers as the released agent did.

The agent and its Redis server run on a clock that is set relative to the samples, whatever today's date is.
"""

import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
import redis

from leader.base.clock import wall_ms
from leader.jobs.catch_up.data_epochs import read_data_epoch
from leader.jobs.catch_up.evidence import DataEpoch
from leader.model.schedule import YEAR_MS
from tests.chaos.clocks import WallClock, compiled_shim
from tests.e2e.released import RELEASES_WITH_CATCH_UP, RELEASES_WITH_MUTES, RELEASES_WITH_RECORDS
from tests.integration.instances_on_servers import TIMEOUT_NS, lease_client
from tests.samples.stored import OUTAGE, SAMPLES, UNUSED_TABLES, read_json, without_new_keys
from tests.support.agents import CLUSTER, Cluster, Node, Settings, quorum_of, short_directory
from tests.support.job_api import operate, request, status_of
from tests.support.polling import until

pytestmark = [pytest.mark.stage("timing"), pytest.mark.needs("gcc")]
each_release = pytest.mark.parametrize("commit", RELEASES_WITH_RECORDS)
each_outage = pytest.mark.parametrize("commit", [f"{commit}/{OUTAGE}" for commit in RELEASES_WITH_CATCH_UP])
CRONTAB_KEYS = ("lines", "removed")
"""The parts of a job's status that come from the inventories, which only the Redis servers store."""


@pytest.fixture
def age_ms() -> int:
    """The time since the samples were recorded. Tests override it by parametrization."""
    return 0


@pytest.fixture
def cluster(commit: str, age_ms: int, tmp_path: Path) -> Iterator[Cluster]:
    """Provide an empty Redis server, the samples' node a and a new node d. No agent has started."""
    recorded_ms = read_json(commit, "api.json")["/v1/job-status/backup"]["now_ms"]
    clock = WallClock(tmp_path / "clock", compiled_shim(tmp_path))
    clock.set_ahead((recorded_ms + age_ms - wall_ms()) / 1000)
    with ExitStack() as stack:
        # The server expires node entries by its own clock. No other process may inherit these variables.
        with pytest.MonkeyPatch.context() as patch:
            for name, value in clock.environment.items():
                patch.setenv(name, value)
            quorum = stack.enter_context(quorum_of(1))
        elections = {"default": 100, "reports": 100}
        settings = Settings(quorum.urls, "4s", elections, "[jobs]\nkeep_output = true")
        cluster = stack.enter_context(Cluster(stack.enter_context(short_directory()), settings, "", quorum))
        for name in "ad":
            # In `Node.environment` they would have no effect, because a forked process loads no library.
            cluster.add(name).command_prefix = ("env", *map("=".join, clock.environment.items()))
        yield cluster


@pytest.fixture
def server(cluster: Cluster) -> Iterator[redis.Redis]:
    """Connect to the Redis server."""
    with redis.Redis.from_url(cluster.quorum.urls[0], decode_responses=True) as client:
        yield client


def start_on_state_directory(cluster: Cluster, commit: str) -> Node:
    """Start node a on a copy of its stored state directory."""
    node = cluster.nodes["a"]
    shutil.copytree(SAMPLES / commit / "state", node.state)
    node.state.chmod(0o755)  # the agent refuses a directory that the checkout's umask left group-writable
    node.start()
    return node


def without_keys(document: Any, *keys: str) -> Any:
    """Return a JSON document without these keys, at any depth."""
    if isinstance(document, dict):
        return {key: without_keys(value, *keys) for key, value in document.items() if key not in keys}
    return [without_keys(item, *keys) for item in document] if isinstance(document, list) else document


def assert_same(actual: Any, released: Any, *ignored: str) -> None:
    """Compare two responses, except for the next run times, which move with the clock."""
    expected = without_keys(released, "next_run_ms", *ignored)
    assert without_new_keys(actual, expected) == expected


def assert_jobs_as_released(node: Node, commit: str, *, has_inventories: bool) -> None:
    """Check each job's status and runs, and the stored output, against the released agent's responses."""
    responses, ignored = read_json(commit, "api.json"), () if has_inventories else CRONTAB_KEYS
    statuses = {path: body["jobs"] for path, body in responses.items() if path.startswith("/v1/job-status/")}
    for path, jobs in statuses.items():
        # A job without records is known only from the inventories.
        if has_inventories or any(job["runs"] or job["disabled"] for job in jobs):
            assert_same(request(node, path)[1]["jobs"], jobs, *ignored)
    logs = responses["/v1/jobs/backup/logs"]
    text = logs["text"].replace(r"\x1b[0m", "")  # up to 0.6, colour codes were escaped
    assert_same(operate(node, "backup", "logs"), logs | {"text": text})
    assert request(node, "/v1/job-status")[1]["storage_problem"] == ""


def used_records(records: dict[str, str]) -> dict[str, str]:
    """Return a hash of records by path, without the tables that no agent reads any more."""
    return {path: value for path, value in records.items() if not path.startswith(UNUSED_TABLES)}


def wait_for_stored_records(server: redis.Redis, commit: str) -> None:
    """Wait until the server has every record of the samples, unchanged."""
    stored = read_json(commit, "redis.json")
    for name in ("records", "record-stamps"):
        key, expected = f"leader:{CLUSTER}:{name}", used_records(stored[name]).items()
        until(
            lambda key=key, expected=expected: server.hgetall(key).items() >= expected, f"{key} is restored"
        )


@each_release
def test_agent_opens_a_released_state_directory(cluster: Cluster, server: redis.Redis, commit: str) -> None:
    """It shows the jobs and leaderships, and restores the empty server."""
    node, responses = start_on_state_directory(cluster, commit), read_json(commit, "api.json")
    wait_for_stored_records(server, commit)
    assert_jobs_as_released(node, commit, has_inventories=False)
    ended = [entry for entry in responses["/v1/history"]["leaderships"] if entry["ended"]]
    leaderships = request(node, "/v1/history")[1]["leaderships"]
    by_term = {(entry["election"], entry["term"]): entry for entry in leaderships}
    assert_same([by_term[entry["election"], entry["term"]] for entry in ended], ended)
    assert "unfit" in [entry["cause"] for entry in ended]


@each_release
def test_new_agent_opens_released_redis_data(cluster: Cluster, server: redis.Redis, commit: str) -> None:
    """It shows the jobs and each node's crontab lines, and saves every record to its empty disk."""
    hashes, node = read_json(commit, "redis.json"), cluster.nodes["d"]
    for name, values in hashes.items():
        server.hset(f"leader:{CLUSTER}:{name}", mapping=values)
    node.start()
    file, stamps = node.state / f"records-{CLUSTER}.log", hashes["record-stamps"]
    lines = {f"{path} {stamps[path]} {text}" for path, text in used_records(hashes["records"]).items()}
    until(lambda: file.exists() and lines <= set(file.read_text().splitlines()), "all records are saved")

    def inventories() -> dict[str, Any]:
        return request(node, "/v1/inventory")[1]

    until(lambda: inventories()["inventories"].keys() >= hashes["inventories"].keys(), "all are fetched")
    released = read_json(commit, "api.json")["/v1/inventory"]
    assert_same(inventories()["inventories"], released["inventories"])
    assert_same([entry for entry in inventories()["nodes"] if entry["name"] != "d"], released["nodes"])
    assert_jobs_as_released(node, commit, has_inventories=True)


@pytest.mark.stage("cron")
@pytest.mark.parametrize("age_ms", [10 * YEAR_MS], ids=["ten-years"])
@each_release
def test_old_records_still_apply(cluster: Cluster, server: redis.Redis, commit: str) -> None:
    """No record is lost to its age. Only the job that was disabled for an hour runs again."""
    node = start_on_state_directory(cluster, commit)
    wait_for_stored_records(server, commit)
    until(node.leads, "the agent leads")
    # A claim carries its caller's time, so it must come from a process on the node's clock.
    results = [node.run("once", job, "--", "echo", "ran") for job in ("archive", "import")]
    assert [(result.code, result.output) for result in results] == [(0, ""), (0, "ran\n")]


@each_outage
def test_agent_opens_the_state_directory_of_an_outage(cluster: Cluster, commit: str) -> None:
    """It shows the late, retried and stopped runs, trends and mutes, and confirms the saved miss."""
    node, responses = start_on_state_directory(cluster, commit), read_json(commit, "api.json")
    until(lambda: status_of(node, "report")["recent"] == ["missed"] * 2, "the saved miss is confirmed")
    for job in ("backup", "retried", "limited", "forced", "stopped"):
        status = f"/v1/job-status/{job}"
        assert_same(request(node, status)[1]["jobs"], responses[status]["jobs"], *CRONTAB_KEYS)
        for path in (f"/v1/job-attempts/{job}", f"/v1/job-trend/{job}"):
            assert_same(request(node, path)[1], responses[path])
    if commit.partition("/")[0] in RELEASES_WITH_MUTES:
        (mute,) = responses["/v1/annotations"]["mutes"]
        assert_same(request(node, "/v1/annotations")[1]["mutes"], [mute])


@each_outage
async def test_released_data_epoch_continues(cluster: Cluster, server: redis.Redis, commit: str) -> None:
    """A new epoch at each upgrade would make the servers look as if they had lost their data."""
    stored, key = read_json(commit, "redis.json")["data-epoch"], f"leader:{CLUSTER}:data-epoch"
    # An epoch belongs to one server process, so the sample gets this server's run ID and replication ID.
    process = f"{server.info('server')['run_id']}:{server.info('replication')['master_replid']}"
    server.hset(key, mapping=stored | {"process": process})
    async with lease_client(cluster.quorum.urls[0]) as client:
        epoch = await read_data_epoch(client.instance, int(stored["generation"]), None, TIMEOUT_NS)
    assert epoch == DataEpoch(stored["id"], int(stored["since_ms"]))
