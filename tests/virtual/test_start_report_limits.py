"""Start reports stay bounded while replicas with new names come and go."""

import json

from leader.jobs.catch_up.evidence import StartReport
from leader.jobs.catch_up.service import MAX_ABSENT_REPORTS
from leader.jobs.catch_up.start_reports import MAX_REPORT_CHARS, START_REPORT_SCHEMA
from leader.records.model import SharedRecord
from tests.support.agents import CLUSTER
from tests.virtual.agent_views import ONE_NODE
from tests.virtual.catch_up_steps import assert_one_late_start, daily

RECORDS_KEY, STAMPS_KEY = f"leader:{CLUSTER}:records", f"leader:{CLUSTER}:record-stamps"


def test_only_the_latest_reports_of_absent_nodes_are_kept(cluster):
    """Each can list a thousand candidates, and every agent keeps them all in memory."""
    cluster.start(daily("backup"), ONE_NODE)
    server = cluster.servers[0]
    text = json.dumps(START_REPORT_SCHEMA.encode(StartReport(frozenset({"epoch-1"}))))
    paths = [f"start-reports/gone-{number}" for number in range(MAX_ABSENT_REPORTS + 2)]
    for version, path in enumerate(paths):
        record = SharedRecord.create(path, version, text, pinned=False)
        server.execute("HSET", RECORDS_KEY, path, record.text)
        server.execute("HSET", STAMPS_KEY, path, record.stamp)
    cluster.wait(seconds=90)
    assert [path for path in paths if "epoch-1" in server.execute("HGET", RECORDS_KEY, path)] == paths[2:]


def test_run_starts_late_although_the_report_is_too_large(cluster):
    """The servers have lost no data, so no report is needed."""
    cluster.start(daily("backup"), (), launcher=True)
    machine = cluster.install_machine("web1", is_new=False)
    candidates = [("default", str(number).rjust(60, "x"), None) for number in range(MAX_REPORT_CHARS // 60)]
    machine.state.mkdir(exist_ok=True)
    record = {"last_starts": [], "candidates": candidates, "clock_stepped_ms": None}
    (machine.state / f"starts-{CLUSTER}.json").write_text(json.dumps(record))
    machine.start_agent()
    cluster.wait_until("01:59")
    machine.cron.stop()
    cluster.wait_until("02:01")
    machine.cron.start()
    assert_one_late_start(cluster, "02:08")
    assert "ValueError" not in machine.log
