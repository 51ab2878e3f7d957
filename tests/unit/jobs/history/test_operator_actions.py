"""What an administrator and a job's owner can do through the routes, on an agent whose syncs succeed."""

import asyncio
import json
from dataclasses import replace
from functools import partial
from string import ascii_lowercase

import pytest

from leader.api.job_settings import LOCK, RERUN, JobSettings
from leader.base import clock
from leader.base.durations import DAY_MS, HOUR_MS, MINUTE_MS
from leader.base.steps import run_at_once
from leader.errors import Refused
from leader.http_server.http import HttpRequest
from leader.http_server.peers import PeerCredentials
from leader.http_server.permissions import ApiPermissions
from leader.jobs.claims.tick_claim import JobClaimRequest
from leader.jobs.history.recent_runs import RecentRunDisplay
from leader.jobs.history.reminders import describe_inactive_jobs
from leader.jobs.history.routes import JobControlRoutes, JobListRoutes, find_job
from leader.model.faults import FaultText
from leader.model.gap import DEFAULT_GAP_MS, LINE_NONCE_PREFIX, MANUAL_NONCE_PREFIX, late_nonce_prefix
from leader.model.inventory import CronGuardCommand, CrontabInventory, GuardedCrontabLine
from leader.model.node_cron import NodeCronSnapshot
from leader.model.node_groups import NODE_GROUPS_QUERY
from leader.model.runs import SKIPPED, RunRecord, RunState
from leader.model.schedule import Schedule
from tests.unit.agent.offline_agent import offline_agent

ROOT, OWNER, STRANGER = (PeerCredentials(1, uid, uid, frozenset()) for uid in (0, 5001, 5002))
KEY = "backup", "default"
BACKUP = GuardedCrontabLine("backup", user=OWNER.user, file="/etc/cron.d/jobs", number=1)
REPORT = replace(BACKUP, job="report", user="root", number=2)
ASKING = replace(REPORT, job="poll", guard=CronGuardCommand.IS_LEADER, number=3)
RERUNS = JobSettings({RERUN: HOUR_MS})
GET = HttpRequest("GET", "/")


def dump_lines(count):
    """Return lines with the generated names `dump-aaaaaaaaaa`, `dump-bbbbbbbbbb` and so on."""
    return [replace(BACKUP, job=f"dump-{letter * 10}") for letter in ascii_lowercase[:count]]


async def read(response):
    """Return the status and the document of a response, which may be deferred."""
    response = await response.produce() if response.produce else response
    return response.status, json.loads(response.body)


class Node:
    """Node a's job service and its routes."""

    def __init__(self, agent):
        self.service, self.history = agent.job_service, agent.job_service.history
        self.is_replicated, self.syncs = True, 0
        records = self.service._records
        records.has_synced = True
        records.is_first_sync_over = True
        records.loaded.set()
        records._responding = lambda: frozenset(records._replicas if self.is_replicated else ())
        records.wait_replicated = records.wait_saved = self._wait
        records.request_sync = self._count_sync
        self.service._cluster.alive = lambda: frozenset("ab")
        self._routes = {}
        JobControlRoutes(self.service, ApiPermissions(self.service._config)).register(self)
        views = RecentRunDisplay(self.history, self.service._cluster).views
        JobListRoutes(self.service, lambda _job: asyncio.sleep(0), views).register(self)
        self.scan(BACKUP, REPORT, ASKING)

    async def _wait(self, _timeout_s):
        return self.is_replicated

    def _count_sync(self):
        self.syncs += 1

    def post(self, path, handler, **_):
        self._routes[path] = handler

    get = post

    def scan(self, *lines, others=()):
        nodes = {it.node: it for it in (*others, NodeCronSnapshot("a", inventory=CrontabInventory(lines)))}
        self.service._cluster.inventories = self.service._cluster.known_inventories = lambda: nodes
        self.history.crontabs.on_inventory_change()

    async def act(self, action, job="backup", peer=ROOT, **body):
        """Return the status and the document of the response. Without a job, act on all."""
        request = HttpRequest("POST", "/", json.dumps(body).encode(), peer)
        if job:
            response = self._routes["/v1/jobs/{job+}/" + action](request, job)
        else:
            response = self._routes[f"/v1/all-jobs/{action}"](request)
        return await read(response)

    async def fetch(self, path, job="", query=""):
        """Return the status and the document of the response to a GET request, for one job or for all."""
        request = replace(GET, target=f"{path}?{query}")
        return await read(self._routes[path + "/{job}"](request, job) if job else self._routes[path](request))

    async def result(self, *arguments, **body):
        status, document = await self.act(*arguments, **body)
        assert status == 200, document
        return document

    async def error(self, *arguments, **body):
        status, document = await self.act(*arguments, **body)
        return f"{status} {document['error']}"

    def record(self, state="running", node="a", *, job="backup", nonce="n", settings=None, ms_ago=1000):
        run = RunRecord(job, nonce, RunState.RUNNING, node, "default", 1, clock.wall_ms() - ms_ago)
        self.history.record(run, DEFAULT_GAP_MS)
        if settings:
            self.history.tickets.open(run, settings, is_waiting=settings.has_lock)
        self.history.record(run := replace(run, state=RunState(state)), DEFAULT_GAP_MS)
        return run

    def status(self, name="backup"):
        (job,) = self.service.jobs_named(name)
        return job

    def disabled(self):
        return [job.job for job in run_at_once(self.service.report()).jobs if job.disabled]

    def events(self):
        return [event["event"] for event in self.service._event_bus.recent]

    def reminders(self):
        return run_at_once(describe_inactive_jobs(self.history, self.service.removed_jobs, clock.wall_ms()))


@pytest.fixture
async def node(tmp_path, virtual_clock):  # noqa: ARG001 - it stops the clock
    """Provide a node with the lines of three jobs. The owner of the backup is in `[jobs] users`."""
    config = {"keep_output": True, "users": ["owner"]}
    with offline_agent(tmp_path, jobs=config) as agent:
        service = agent.job_service
        service._config = replace(service._config, jobs=replace(service._config.jobs, users=(OWNER.user,)))
        yield Node(agent)


@pytest.mark.parametrize("peer", [ROOT, OWNER])
async def test_disable_and_enable_sync_first_and_report_each_change(node, peer):
    """A second enable changes nothing, and writes nothing."""
    (job,) = (await node.result("disable", "backup", peer, reason="migration", for_ms=HOUR_MS))["jobs"]
    assert (job["disabled"]["reason"], job["disabled"]["until_ms"]) == (
        "migration",
        clock.wall_ms() + HOUR_MS,
    )
    assert (node.disabled(), node.syncs) == (["backup"], 1)
    assert [(await node.result("enable", "backup", peer))["changed"] for _ in range(2)] == [True, False]
    assert (node.disabled(), node.syncs, node.events()) == ([], 3, ["job-disabled", "job-enabled"])


@pytest.mark.parametrize(
    ("action", "job"),
    [
        *((action, "backup") for action in ("disable", "enable", "clear", "stop")),
        ("disable", ""),
        ("enable", ""),
    ],
)
async def test_nothing_changes_without_a_majority(node, action, job):
    """The change could get an older version than the stored record."""
    node.record(node="b")
    node.is_replicated = False
    assert (await node.error(action, job)).startswith("409 no majority of the Redis servers responds")
    assert not node.events()


@pytest.mark.parametrize("action", ["disable", "enable", "clear", "stop"])
async def test_only_an_administrator_or_the_owner_may_act_on_a_job(node, action):
    """Nobody else learns whether the job exists."""
    assert "403 user 5001 may not do this, because report has a line of root" in await node.error(
        action, "report", OWNER
    )
    assert (await node.error(action, "unknown", STRANGER)).startswith("403 user 5002 may not do this")
    assert (await node.error(action, "backup", None)).startswith("403 the caller cannot be identified")


async def test_owner_can_neither_end_roots_disable_nor_act_on_all_jobs(node):
    """Root can replace the owner's disable."""
    await node.result("disable", "backup", OWNER)
    await node.result("disable")
    assert "because backup was disabled by root" in await node.error("enable", "backup", OWNER)
    assert (await node.error("disable", "", OWNER)).startswith("403")


async def test_owner_of_a_name_needs_a_line(node):
    """A job whose line was removed has no owner."""
    node.record("done")
    node.service.check_job_name_owner("backup", OWNER)
    node.service.check_job_name_owner("unknown", ROOT)
    with pytest.raises(PermissionError, match="report has a line of root"):
        node.service.check_job_name_owner("report", OWNER)
    node.scan()
    with pytest.raises(PermissionError, match="backup has no crontab line: use sudo"):
        node.service.check_job_name_owner("backup", OWNER)


@pytest.mark.parametrize(
    ("action", "job", "body", "error"),
    [
        ("disable", "backup", {"for_ms": 0}, "400 for_ms must be more than 0"),
        (
            "disable",
            "backup",
            {"election": "other"},
            "404 election other has no job backup: it is in default",
        ),
        ("disable", "backpu", {}, "404 there is no job 'backpu': did you mean backup?"),
        ("disable", "PO", {}, "404 there is no job 'PO': did you mean poll, report?"),
        ("disable", "kcab", {}, "404 there is no job 'kcab': see leader jobs"),
        ("disable", "poll", {}, "409 the is-leader line of poll only asks who leads"),
        ("stop", "poll", {}, "409 poll is guarded by is-leader, so it cannot be stopped"),
        ("logs", "poll", {}, "409 poll is guarded by is-leader, so it cannot keep its output"),
        ("logs", "backup", {}, "409 no failed run of backup has left output here: for its last run, see"),
    ],
)
async def test_impossible_request_gets_one_sentence(node, action, job, body, error):
    """Nothing is changed."""
    assert (await node.error(action, job, **body)).startswith(error)
    assert not node.events()


async def test_election_selects_one_of_two_jobs_with_a_name(node):
    """Without it, the action applies to both."""
    node.scan(BACKUP, replace(BACKUP, election="other"))
    assert [job["election"] for job in (await node.result("disable", election="other"))["jobs"]] == ["other"]
    assert node.disabled() == ["backup"]
    assert len((await node.result("disable"))["jobs"]) == 2


async def test_clear_ends_a_failure_once(node):
    """The change is written at once."""
    node.record("failed")
    assert [(await node.result("clear"))["changed"] for _ in range(2)] == [True, False]
    assert node.history._table["backup:default"].last_clear_ms
    assert node.events() == ["job-cleared"] * 2


async def test_removed_job_is_listed_until_it_is_cleared_or_expires(node, virtual_clock):
    """`disable --all` does not apply to it, but its own disable keeps it listed."""
    node.record("done")
    node.record("done", job="report")
    node.scan()
    await node.result("disable", "report")
    await node.result("disable", "")
    assert [(job.removed, bool(job.disabled)) for job in node.service.jobs_named("backup")] == [(True, False)]
    assert [(await node.result("clear"))["changed"] for _ in range(2)] == [True, False]
    assert not (await node.result("clear", "report"))["changed"]
    virtual_clock.wall_step_ms = 400 * DAY_MS
    assert [job.job for job in run_at_once(node.service.report()).jobs] == ["report"]


async def test_disable_all_cancels_waiting_runs_and_names_the_active_ones(node):
    """It does not stop a line that only asks."""
    node.record()
    node.record(job="report", settings=JobSettings({LOCK: "db"}))
    result = await node.result("disable", "")
    runs = [[run["job"] for run in result[name]] for name in ("cancelled_runs", "active_runs")]
    assert (result["changed"], runs, node.disabled()) == (
        True,
        [["report"], ["backup"]],
        ["backup", "report"],
    )


async def test_enable_all_keeps_and_names_the_individual_disables(node, virtual_clock):
    """An expired one is not named."""
    await node.result("disable")
    await node.result("disable", "report", for_ms=MINUTE_MS)
    await node.result("disable", "")
    virtual_clock.wall_step_ms = HOUR_MS
    results = [await node.result("enable", "") for _ in range(2)]
    assert [(it["changed"], it["disabled_jobs"]) for it in results] == [
        (True, ["backup"]),
        (False, ["backup"]),
    ]
    assert node.events()[2:] == ["all-jobs-disabled", "all-jobs-enabled"]


@pytest.mark.parametrize(
    ("within", "jobs", "syncs"),
    [
        ({}, ["backup"], 0),
        ({"within_job": "backup"}, [], 1),
        ({"within_job": "backup", "within_election": "default"}, [], 1),
        ({"within_job": "backup", "within_election": "other"}, ["backup"], 0),
    ],
)
async def test_only_an_empty_list_of_active_runs_needs_a_sync(node, within, jobs, syncs):
    """A lost notification could hide a start. A job that waits for the others does not wait for itself."""
    node.record()
    result = await node.result("active-runs", "", **within)
    assert ([run["job"] for run in result["active_runs"]], node.syncs) == (jobs, syncs)
    node.is_replicated = False
    assert (await node.error("active-runs", "", **within)).startswith("409 this node is not in sync")


@pytest.mark.parametrize(("runs_on", "syncs"), [("a", 0), ("b", 1)])
async def test_stop_of_a_local_run_needs_no_sync(node, runs_on, syncs):
    """So it works during an outage of the Redis servers."""
    assert not (await node.result("stop"))["changed"]
    node.syncs, run = 0, node.record(node=runs_on)
    result = await node.result("stop")
    assert [(it["id"], it["is_interrupted"]) for it in result["stopped_runs"]] == [("n", False)]
    assert (result["changed"], node.syncs, node.events()) == (True, syncs, ["job-stop-requested"])
    assert node.service.run_control.is_stop_requested(run)


async def test_run_of_an_is_leader_line_cannot_be_stopped(node):
    """It has no guard."""
    node.record(node="b", nonce=f"{LINE_NONCE_PREFIX}1")
    assert (await node.error("stop")).endswith("so no guard can stop it: kill it on b")


@pytest.mark.parametrize(
    ("state", "fields", "earlier", "is_cancelled"),
    [
        ("interrupted", {}, "", True),
        ("failed", {}, "", False),
        ("interrupted", {"settings": None}, "", False),
        ("interrupted", {"nonce": f"{MANUAL_NONCE_PREFIX}1"}, "", False),
        ("interrupted", {"ms_ago": HOUR_MS - 1}, "", True),
        ("interrupted", {"ms_ago": HOUR_MS}, "", False),
        ("interrupted", {}, "stop", False),
        ("interrupted", {}, "clear", False),
        ("interrupted", {}, "disable", False),
    ],
)
async def test_stop_cancels_a_rerun_only_if_it_is_pending(node, state, fields, earlier, is_cancelled):
    """The run had `LEADER_RERUN=1h`."""
    node.record(state, **{"settings": RERUNS} | fields)
    if earlier:
        await node.result(earlier)
    result = await node.result("stop")
    assert [run["is_interrupted"] for run in result["stopped_runs"]] == [True] * is_cancelled
    assert result["changed"] == is_cancelled


async def test_owner_stops_only_a_local_run_that_this_agent_saw_them_claim(node):
    """Each refusal says what was done, and what to do."""
    run = node.record()
    assert "did not see user 5001 start: use sudo" in await node.error("stop", "backup", OWNER)
    node.service.run_control.note_client(KEY, "n", OWNER.uid, is_claim=True)
    assert len((await node.result("stop", "backup", OWNER))["stopped_runs"]) == 1
    assert (node.service.run_control.is_stop_requested(run), node.events()) == (True, ["job-stop-requested"])
    node.record(node="b", nonce="other", ms_ago=5 * MINUTE_MS)
    error = await node.error("stop", "backup", OWNER)
    assert error.startswith("403 your run on a was asked to stop, but backup runs on b")


async def test_owner_cancels_a_rerun_with_clear_instead_of_stop(node):
    """A shared request could kill another user's command."""
    node.record("interrupted", settings=RERUNS)
    assert (await node.error("stop", "backup", OWNER)).endswith("use `leader job clear backup`")


async def test_output_of_a_failure_is_shown_to_its_user_and_to_administrators(node):
    """That user need not be allowed to run jobs. The output of a success is not kept."""
    node.service.store_output(node.record("failed", ms_ago=HOUR_MS), b"disk full", STRANGER, truncated=False)
    node.service.store_output(node.record("done", nonce="later"), b"fine", STRANGER, truncated=False)
    assert [(await node.result("logs", "backup", peer))["text"] for peer in (ROOT, STRANGER)] == [
        "disk full"
    ] * 2
    assert (await node.error("logs", "backup", OWNER)).startswith("403 backup ran as 5002, so user 5001")
    assert [node.service.has_output(KEY, nonce) for nonce in ("n", "later")] == [True, False]
    assert [job.has_output for job in run_at_once(node.service.report()).jobs] == [True, False, False]


async def test_only_a_forced_manual_run_starts_without_a_majority_or_the_leadership(node):
    """Even that needs the whole history, which may have an active run."""
    request = JobClaimRequest("backup", f"{MANUAL_NONCE_PREFIX}1", "a", "default", clock.wall_ms(), 0, 0)
    with pytest.raises(Refused, match="a does not lead"):
        await node.service.start_manual_run(request, force=False)
    node.is_replicated = False
    with pytest.raises(Refused, match="no majority"):
        await node.service.start_manual_run(request, force=False)
    await node.service.start_manual_run(request, force=True)
    assert node.history._table["backup:default"].running
    node.service._records.loaded.clear()
    with pytest.raises(Refused, match="so nothing was done: try again"):
        await node.service.start_manual_run(request, force=True)


@pytest.mark.parametrize(
    ("is_scanned", "name", "is_running", "waits"),
    [
        (False, "backup", False, 1),
        (True, "backup", False, 0),
        (False, "", False, 0),
        (False, "backup", True, 0),
    ],
)
async def test_request_for_an_idle_job_waits_for_the_first_scan(node, is_scanned, name, is_running, waits):
    """Before it, the job would seem not to exist."""
    timeouts = []

    async def wait_first_scan(timeout_s):
        timeouts.append(timeout_s)

    node.record("running" if is_running else "done")
    node.service._cluster.wait_first_scan = wait_first_scan
    node.service._cluster.known_inventories = lambda: {} if is_scanned else None
    await node.service.wait_synced(name)
    assert len(timeouts) == waits


async def test_reminder_names_the_disables_without_an_end(node):
    """The command takes one job."""
    await node.result("disable")
    await node.result("disable", "report", for_ms=HOUR_MS)
    assert node.reminders() == ["backup is disabled until `leader job enable backup`"]
    await node.result("disable", "report")
    assert node.reminders() == ["backup, report are disabled until `leader job enable NAME`"]
    node.service.removed_jobs._table.put("report:default", value=True)
    await node.result("enable")
    assert not node.reminders()


async def test_reminder_of_disable_all_names_its_exceptions(node):
    """These are the jobs that were enabled since, and the lines that only ask."""
    exceptions = "backup and the is-leader lines that only ask who leads (poll)"
    await node.result("disable", "", reason="migration")
    await node.result("enable")
    assert node.reminders() == [
        f"all jobs except {exceptions} are disabled until `leader job enable --all` (root: migration)"
    ]
    node.scan(BACKUP)
    await node.result("disable", "", for_ms=HOUR_MS)
    assert node.reminders() == ["all jobs are disabled for 1h (root)"]


@pytest.mark.parametrize(("later_ms", "is_cleared"), [(DAY_MS, False), (1, True)])
async def test_removed_job_is_mentioned_for_a_day_or_until_a_clear(node, virtual_clock, later_ms, is_cleared):
    """Its line may have been lost by accident."""
    node.record("done")
    node.scan()
    node.service.removed_jobs._table.put("backup:default", value=True)
    assert node.reminders() == [
        "backup left all crontabs (shown for a day, or until `leader job clear backup`)"
    ]
    virtual_clock.wall_step_ms = later_ms
    if is_cleared:
        await node.result("clear")
    assert not node.reminders()


async def test_status_route_includes_runs_only_for_a_named_job(node):
    """A list of thousands of jobs stays small. An unknown name gets 404."""
    node.record("done")
    documents = [(await node.fetch("/v1/job-status", job))[1] for job in ("", "backup")]
    assert [{job["job"]: len(job["runs"]) for job in it["jobs"]} for it in documents] == [
        {"backup": 0, "poll": 0, "report": 0},
        {"backup": 1},
    ]
    assert (await node.fetch("/v1/job-status", "unknown"))[0] == 404


@pytest.mark.parametrize(("query", "nodes"), [("", ["a"]), (NODE_GROUPS_QUERY, 0)])
async def test_status_route_groups_nodes_only_on_request(node, query, nodes):
    """Other programs rely on the documented form, which has names."""
    _, document = await node.fetch("/v1/job-status", "backup", query)
    assert document["jobs"][0]["lines"][0]["nodes"] == nodes


async def test_every_route_refuses_an_ambiguous_name(node):
    """Both jobs run the program `dump`."""
    node.scan(*dump_lines(2))
    message = "the name dump is ambiguous: choose from dump-aaaa, dump-bbbb"
    refusal = 404, {"error": message, "matches": ["dump-aaaa", "dump-bbbb"]}
    assert await node.act("disable", "dump") == refusal
    assert await node.fetch("/v1/job-status", "dump") == await node.fetch("/v1/jobs", "dump") == refusal
    assert await read(await find_job(node.service, GET, "dump")) == refusal


@pytest.mark.parametrize(
    ("count", "typed", "ending"),
    [
        (1, "dump@jobs:1", "has a line number, which may be another job's by now: choose from dump"),
        (10, "dump", "dump-iiii, dump-jjjj"),
        (12, "dump", "dump-iiii, dump-jjjj and 2 more in leader jobs"),
    ],
)
async def test_refused_name_gets_up_to_ten_candidates(node, count, typed, ending):
    """A line number is refused even if it has only one."""
    node.scan(*dump_lines(count))
    assert (await node.error("disable", typed)).endswith(ending)


@pytest.mark.parametrize(
    ("jobs", "typed", "matches"),
    [
        ("backuq backzz backup xbackup2", "backup2", ["xbackup2", "backup", "backuq"]),
        ("mail1 mail2 mail3 mail4 mail5 mail6", "ail", ["mail1", "mail2", "mail3", "mail4", "mail5"]),
        ("php-cleanup report", "php-nll2inxmz5", ["php-cleanup"]),
        ("backup report", "@jobs", []),
    ],
    ids=["most similar first", "at most five", "program of an edited line", "no program"],
)
async def test_unknown_name_gets_the_best_suggestions(node, jobs, typed, matches):
    """Names that contain it come before those that resemble it."""
    node.scan(*(replace(BACKUP, job=job) for job in jobs.split()))
    assert (await node.act("disable", typed))[1]["matches"] == matches


async def test_lookup_waits_for_the_first_scan_and_resolves_a_short_name(node):
    """The agent has just started. A name that the scan does not find gets 404."""

    async def wait_first_scan(_timeout_s):
        node.scan(*dump_lines(1))

    node.service._cluster.wait_first_scan = wait_first_scan
    node.service._cluster.known_inventories = lambda: None
    assert await find_job(node.service, GET, "dump") == "dump-aaaaaaaaaa"
    assert (await find_job(node.service, GET, "backup")).status == 404


@pytest.mark.parametrize(("action", "state"), [("enable", "done"), ("clear", "failed"), ("stop", "running")])
async def test_action_reports_a_change_in_any_election(node, action, state):
    """The other election has an idle `is-leader` line of that name, which has nothing to change."""
    node.scan(BACKUP, replace(ASKING, job="backup", election="other"))
    node.record(state)
    assert (await node.result("disable"))["changed"]
    await node.result("enable", election="other")
    assert (await node.result(action))["changed"]


async def test_guarded_run_is_stopped_beside_the_run_of_an_is_leader_line(node):
    """Its line was converted while the earlier run was active."""
    node.record(nonce=f"{LINE_NONCE_PREFIX}1", ms_ago=HOUR_MS)
    run = node.record()
    await node.result("stop")
    assert node.service.run_control.is_stop_requested(run)


async def test_owner_stops_their_run_after_its_line_is_removed(node):
    """The claim proves who owns it, whatever the job of that name in another election does."""
    node.record()
    node.service.run_control.note_client(KEY, "n", OWNER.uid, is_claim=True)
    node.scan(replace(BACKUP, election="other"))
    assert (await node.result("stop", "backup", OWNER))["changed"]


async def test_owner_cannot_stop_a_remote_run_by_claiming_its_id_here(node):
    """Run IDs are public."""
    run = node.record(node="b")
    node.service.run_control.note_client(KEY, "n", OWNER.uid, is_claim=True)
    assert (await node.error("stop", "backup", OWNER)).startswith("403 backup runs on b")
    assert not node.service.run_control.is_stop_requested(run)


async def test_stop_cancels_no_rerun_of_a_late_or_superseded_run(node):
    """Neither would be repeated."""
    node.record("interrupted", settings=RERUNS, ms_ago=5 * MINUTE_MS)
    node.record("interrupted", settings=RERUNS, nonce=f"{late_nonce_prefix(1000)}x", ms_ago=MINUTE_MS)
    assert (await node.result("stop"))["stopped_runs"] == []


@pytest.mark.parametrize(("settings", "is_cancelled"), [(RERUNS, True), (None, False)])
async def test_longer_catch_up_window_extends_a_pending_rerun(node, settings, is_cancelled):
    """The line was edited after the run began. The window alone repeats nothing."""
    node.record("interrupted", settings=settings, ms_ago=2 * HOUR_MS)
    node.scan(replace(BACKUP, catch_up_ms=3 * HOUR_MS))
    assert (await node.result("stop"))["changed"] == is_cancelled


@pytest.mark.parametrize(("has_majority", "running"), [(True, 0), (False, 1)])
async def test_run_on_a_silent_node_counts_as_ended_only_with_a_majority(node, has_majority, running):
    """Without one, this node may be the one that is cut off."""
    node.record(node="silent")
    node.is_replicated = has_majority
    assert len(node.status().running) == running


async def test_status_lists_own_lines_first_and_has_the_earliest_next_run(node):
    """It is 14:13:20. A line without fixed times has no next run."""
    hourly, at_boot = Schedule("0 * * * *", minutes=1), Schedule("@reboot", minutes=0)
    other = CrontabInventory((BACKUP, replace(BACKUP, schedule=at_boot)))
    node.scan(replace(BACKUP, schedule=hourly), others=[NodeCronSnapshot("0-first", inventory=other)])
    assert [line.nodes for line in node.status().lines] == [("a",), ("0-first",), ("0-first",)]
    assert node.status().next_run_ms == clock.wall_ms() + 40_000


async def test_job_is_shown_as_removed_only_once_its_absence_is_known(node):
    """Node b has not scanned yet. A job that never had a line is not removed."""
    node.record("done")
    node.record("done", job="script")
    node.scan(others=[NodeCronSnapshot("b")])
    assert not node.status().removed
    node.service.removed_jobs._table.put("backup:default", value=True)
    assert (node.status().removed, node.status("script").removed) == (True, False)


async def test_job_outside_cron_expires_despite_disable_all_and_a_pending_scan(node, virtual_clock):
    """Neither must bring former jobs back into the lists."""
    node.record("done", job="script")
    node.scan(others=[NodeCronSnapshot("b")])
    await node.result("disable", "")
    assert node.status("script").disabled
    virtual_clock.wall_step_ms = 36 * DAY_MS
    assert (await node.fetch("/v1/job-status"))[1]["jobs"] == []


async def test_limit_warning_prefers_the_history_to_the_connections(node):
    """A report has room for one."""
    node.service._jobs.runs.connection_limit_warning = lambda: FaultText("too many connections")
    assert str(node.service.limit_warning()) == "too many connections"
    node.history.limit_warning = lambda: FaultText("too many jobs")
    assert str(node.service.limit_warning()) == "too many jobs"


async def test_running_job_can_be_cleared_once_after_a_skip(node):
    """The skip shows that the run may be stuck."""
    node.record(ms_ago=MINUTE_MS)
    call = JobClaimRequest("backup", "next", "a", "default", clock.wall_ms(), DEFAULT_GAP_MS, 0)
    node.history.record_skip(call, SKIPPED, leads=True)
    assert [(await node.result("clear"))["changed"] for _ in range(2)] == [True, False]


async def test_disable_protects_the_stored_history_from_eviction(node):
    """Nothing else protects a successful job outside cron."""
    node.record("done", job="script")
    node.history.write_due()
    assert node.history.protected_count() == 0
    await node.result("disable", "script")
    assert node.history.protected_count() == 1


@pytest.mark.parametrize(("earlier", "outcome"), [("backup", "active_runs"), ("", "cancelled_runs")])
async def test_disable_all_spares_a_waiting_manual_run_only_under_the_jobs_own_disable(
    node, virtual_clock, earlier, outcome
):
    """The run was started after the earlier disable. A new switch replaces an old one, but not the job's."""
    await node.result("disable", earlier)
    virtual_clock.wall_step_ms = MINUTE_MS
    node.record(nonce=f"{MANUAL_NONCE_PREFIX}1", settings=JobSettings({LOCK: "db"}))
    assert [run["job"] for run in (await node.result("disable", ""))[outcome]] == ["backup"]


async def test_list_of_active_runs_says_whether_all_jobs_are_disabled(node):
    """Otherwise a job could start right after the list was made."""
    assert not (await node.service.active_runs("", "")).is_disabled
    await node.result("disable", "")
    assert (await node.service.active_runs("", "")).is_disabled


async def test_empty_list_of_active_runs_is_refused_if_its_sync_times_out(node):
    """The servers still respond to heartbeats."""
    node.service._records.wait_replicated = partial(asyncio.sleep, result=False)
    assert (await node.error("active-runs", "")).startswith("409 this node is not in sync")


async def test_logs_show_the_latest_failure_of_any_election(node):
    """A later success does not make it an earlier failure. The other run is not in the history yet."""
    node.scan(BACKUP, replace(BACKUP, election="other"))
    run = node.record("failed", ms_ago=HOUR_MS)
    node.record("done", nonce="later")
    node.service.store_output(run, b"newer", ROOT, truncated=False)
    older = replace(run, election="other", tick_ms=run.tick_ms - 1)
    node.service.store_output(older, b"older", ROOT, truncated=False)
    result = await node.result("logs")
    assert (result["text"], result["is_last_failure"]) == ("newer", True)


async def test_logs_say_that_the_output_was_deleted(node):
    """The job of that name in the other election never had any."""
    node.scan(BACKUP, replace(BACKUP, election="other"))
    node.service.store_output(node.record("failed"), b"secret", ROOT, truncated=False)
    node.service.outputs.delete("backup:default")
    assert await node.error("logs") == "409 the output of the last failure of backup was deleted"
    assert not node.service.has_output(KEY, "n")


async def test_empty_output_counts_as_none(node):
    """An alert must not refer to it."""
    node.service.store_output(node.record("failed"), b"", ROOT, truncated=False)
    assert not node.service.has_output(KEY, "n")


async def test_output_is_not_stored_without_keep_output(node):
    """The refusal names the setting."""
    config = node.service._config
    node.service._config = replace(config, jobs=replace(config.jobs, keep_output=False))
    node.service.store_output(node.record("failed"), b"secret", ROOT, truncated=False)
    assert "keep_output" in await node.error("logs")


async def test_reminder_of_disable_all_keeps_that_of_an_individual_disable(node):
    """`enable --all` will not end it."""
    await node.result("disable")
    await node.result("disable", "")
    assert node.reminders()[1:] == ["backup is disabled until `leader job enable backup`"]


async def test_clear_before_the_last_run_does_not_end_the_reminder_of_a_removal(node, virtual_clock):
    """It was meant for an earlier failure. A job whose line has returned is not mentioned."""
    node.record("failed")
    await node.result("clear")
    virtual_clock.wall_step_ms = HOUR_MS
    node.record("done", nonce="later")
    node.scan()
    node.service.removed_jobs._table.put("backup:default", value=True)
    node.service.removed_jobs._table.put("report:default", value=False)
    assert [it.partition(" (")[0] for it in node.reminders()] == ["backup left all crontabs"]


async def test_closing_writes_the_runs_that_were_only_observed(node):
    """Their usual delay would outlast the agent."""
    node.history.observe([RunRecord("backup", "n", RunState.DONE, "b", "default", 1, clock.wall_ms())])
    await node.service.close()
    assert "backup:default" in node.history._table
