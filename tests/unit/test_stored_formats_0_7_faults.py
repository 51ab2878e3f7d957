"""Second starts, deletions, drains, reruns and replicas keep the meaning with which 0.7 stored them."""

import json
import os
import sqlite3
from contextlib import closing
from dataclasses import asdict

import pytest

from leader.alerts.records import ALERT_SCHEMA, SECOND_START_SCHEMA
from leader.alerts.tables import alert_key
from leader.base.durations import DAY_MS, MILLISECOND_NS
from leader.jobs.catch_up.stamps import is_stamped
from leader.jobs.catch_up.start_file import StartRecordFile
from leader.jobs.crontab.container.scheduler_file import find_scheduler_crontab
from leader.jobs.crontab.daemon import process_start_time
from leader.jobs.history.records import HISTORY_SCHEMA, OUTPUT_DELETION_SCHEMA, OUTPUT_SCHEMA
from leader.jobs.run_log.output_table import erase
from leader.jobs.run_log.peers import decode_message
from leader.membership.entry import EXITING
from leader.model.gap import rerun_start_ms
from leader.model.output_deletions import is_output_deleted
from leader.problems.kinds import ProblemKind, ProblemVariant
from leader.problems.second_starts import DoubledRun
from tests.e2e.released import RELEASES_WITH_RUN_TICKETS
from tests.samples.stored import REPLICA, SAMPLES, SPLIT, read_json
from tests.support.run_log import log_nodes
from tests.support.scheduler import scheduler_crontab
from tests.unit.stored_samples import assert_same_json, only_run, read_node_entry, read_table

pytestmark = pytest.mark.parametrize("commit", RELEASES_WITH_RUN_TICKETS)


@pytest.fixture
def split(commit):
    """The samples with a second start, deleted output and a long drain."""
    return f"{commit}/{SPLIT}"


@pytest.fixture
def replica(commit):
    """The samples of a `leader cron` that is stopping during a rerun."""
    return f"{commit}/{REPLICA}"


def test_mark_of_a_first_start_survives_decoding_and_encoding(split, replica):
    """The mark is 1 instead of true, which only a comparison of the texts can tell apart."""
    for sample, key, expected in (
        (split, "pay:default", [(True, True), (True, True)]),
        (split, "kept:default", [(True, False)]),
        (replica, "dump:default", [(False, True), (True, True)]),
    ):
        history = read_table(sample, HISTORY_SCHEMA)[key]
        assert [(run.is_first_start, run.in_crontab) for run in history.runs] == expected
        stored = read_json(sample, "redis.json")["records"][f"history/{key}"]
        assert json.dumps(HISTORY_SCHEMA.encode(history), separators=(",", ":")) == stored


def test_second_start_keeps_its_key_split_and_delivery(split):
    """A change to any of them would repeat the alert after an upgrade."""
    ((key, alert),) = read_table(split, SECOND_START_SCHEMA).items()
    new, old = read_table(split, HISTORY_SCHEMA)["pay:default"].runs
    assert (alert_key(alert.problem), alert.problem.kind) == (key, ProblemKind.SECOND_START)
    assert alert.problem.subject == DoubledRun(old, new).split
    assert [(delivery.run, delivery.is_final) for delivery in alert.deliveries.values()] == [
        (new.nonce, True)
    ]


def test_deletion_covers_only_the_earlier_runs_of_its_job(split):
    """It names the latest run, and covers the others by their time."""
    deletions, run = read_table(split, OUTPUT_DELETION_SCHEMA), only_run(split, "leaky")
    assert is_output_deleted(deletions, "leaky:default", run.nonce, run.started_ms + DAY_MS)
    assert is_output_deleted(deletions, "leaky:default", "other", run.started_ms)
    assert not is_output_deleted(deletions, "leaky:default", "other", run.started_ms + DAY_MS)
    assert not is_output_deleted(deletions, "kept:default", "other", run.started_ms)
    outputs = {key: output.data for key, output in read_table(split, OUTPUT_SCHEMA).items()}
    assert outputs == {"leaky:default": b"", "kept:default": b"output of kept\n"}


def test_erased_output_log_is_not_rebuilt_again(split, tmp_path):
    """Its header has the checksum of the deletions."""
    statements, now_ms = [], read_json(split, "api.json")["/v1/job-status/pay"]["now_ms"]
    with closing(sqlite3.connect(tmp_path / "output.db")) as db:
        db.executescript((SAMPLES / split / "run-log/output-test.sql").read_text())
        db.set_trace_callback(statements.append)
        erase(db, read_table(split, OUTPUT_DELETION_SCHEMA), now_ms, in_place=False)
    assert "PRAGMA application_id" in statements
    assert "VACUUM" not in str(statements)


async def test_request_to_confirm_a_deletion_gets_the_released_replies(split, tmp_path):
    """Node b first had not erased its files, and then had."""
    request, before, *_, after = (decode_message(text) for _, text in read_json(split, "peer-messages.json"))
    async with log_nodes(tmp_path, names="b") as (node,):
        assert_same_json(await node.service.respond(request["request"]), before["reply"])
        node.deleter._applied = read_table(split, OUTPUT_DELETION_SCHEMA)
        assert_same_json(await node.service.respond(request["request"]), after["reply"])


def test_only_the_service_that_the_drain_has_stopped_is_drained(split):
    """The drain waits for the other one."""
    reports = {each.name: (each.state, each.is_drained) for each in read_node_entry(split, "a").services}
    assert reports == {"worker": ("failing", True), "stubborn": ("running", False)}


def test_saved_start_and_stamp_of_a_rerun_prevent_another_one(replica, tmp_path):
    """The stamps of `leader cron` are beside its socket."""
    rerun, _ = read_table(replica, HISTORY_SCHEMA)["dump:default"].runs
    record = StartRecordFile(SAMPLES / replica / "state", "test").record
    assert record.last_start_ms["dump", "default"] == rerun_start_ms(rerun.tick_ms)
    ((name, stamp_ms),) = read_json(replica, "stamps.json").items()
    (tmp_path / name).parent.mkdir()
    (tmp_path / name).touch()
    os.utime(tmp_path / name, ns=(stamp_ms * MILLISECOND_NS,) * 2)
    scheduler = scheduler_crontab("", tmp_path / "leader.sock")
    assert is_stamped("dump", "default", rerun.tick_ms, scheduler)
    assert not is_stamped("dump", "default", rerun.tick_ms + DAY_MS, scheduler)


def test_exiting_replica_and_alert_about_its_rerun_keep_their_marks(replica):
    """Both extend records of earlier versions."""
    assert EXITING in read_node_entry(replica, "a").features
    (alert,) = read_table(replica, ALERT_SCHEMA).values()
    assert alert.problem.variant == ProblemVariant.RERUN_ACTIVE


def test_scheduler_file_loads_while_its_process_runs(replica, tmp_path):
    """This process takes the place of the recorded one."""
    stored = read_json(replica, "runtime/leader.sock.cron")
    stored |= {"pid": os.getpid(), "start_time": process_start_time(os.getpid()).decode()}
    (tmp_path / "leader.sock.cron").touch(0o600)
    (tmp_path / "leader.sock.cron").write_text(json.dumps(stored))
    crontab = find_scheduler_crontab(str(tmp_path / "leader.sock"))
    assert_same_json(asdict(crontab), stored)
    assert (crontab.name, crontab.socket, crontab.umask) == ("/srv/crontab", "/run/leader/leader.sock", 0o022)
