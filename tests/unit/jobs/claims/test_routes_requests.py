"""What the claim routes pass to the real coordinator and to other features, and what they respond."""

import asyncio
import json
from base64 import b64encode
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
from leader.errors import Refused
from leader.http_server.http import HttpRequest, HttpResponse
from leader.http_server.peers import PeerCredentials
from leader.http_server.request_body import JsonRequestBody
from leader.http_server.router import Router
from leader.jobs.claims import routes
from leader.jobs.claims.routes import ClaimRouteCallbacks, ClaimRoutes, called_at
from leader.model.gap import (
    CLOCK_STEP_MESSAGE,
    LINE_NONCE_PREFIX,
    MANUAL_NONCE_PREFIX,
    MAX_GAP_MS,
    MAX_OUTPUT_BYTES,
    late_nonce_prefix,
)
from leader.model.runs import RunState
from tests.unit.jobs.claims.claim_node import KEY, LEASE_MS, ClaimNode, run_of

PEER = PeerCredentials(pid=10, uid=1000, gid=1000, groups=frozenset())
LATE_NONCE, MANUAL_NONCE = f"{late_nonce_prefix(120_000)}mine", f"{MANUAL_NONCE_PREFIX}mine"


class FakeRunControl:
    """`RunStopRequests` that record their calls."""

    def __init__(self) -> None:
        self.calls: list[tuple] = []
        self.listeners = []
        self.is_stopped = False
        self.cleared = asyncio.Event()

    def note_client(self, _key, _nonce, uid, *, is_claim):
        self.calls.append(("claimant" if is_claim else "guard", uid))

    def is_stop_requested(self, _run):
        return self.is_stopped

    def subscribe(self, _run, listener):
        self.listeners.append(listener)
        return lambda: self.listeners.remove(listener)

    def clear_requested_stop(self, _run):
        self.calls.append(("clear",))
        return self.cleared if self.is_stopped else None

    def record_result_details(self, _run, cause, time_limit_ms, settings):
        self.calls.append(("details", cause, time_limit_ms, settings.fields))

    def open_ticket(self, _run, settings, *, is_waiting):
        self.calls.append(("ticket", settings.fields, is_waiting))

    def record_unsaved_start(self, _key, nonce):
        self.calls.append(("unsaved", nonce))


class ClaimApi:
    """The claim routes of a node, without a socket."""

    def __init__(self, node: ClaimNode) -> None:
        self.control, self.router = FakeRunControl(), Router(())
        self.requests, self.outputs = [], []
        self.logs_output, self.late_run_refusal, self.resume_s = False, "", 0
        self.job_config = SimpleNamespace(keep_output=False)
        self._node = node
        node.jobs.call_listeners.append(self.requests.append)
        quorum = SimpleNamespace(held_lease_ms=LEASE_MS)
        config = SimpleNamespace(
            cluster="prod", node=SimpleNamespace(name="a"), quorum=quorum, jobs=self.job_config
        )
        driver = SimpleNamespace(
            electors={"default": None},
            is_resuming=lambda _election: self.resume_s > 0,
            wait_resumed=lambda _election: asyncio.sleep(self.resume_s),
        )
        callbacks = ClaimRouteCallbacks(
            explain_unclaimed="nobody leads {}".format,
            start_manual_run=self._start_manual_run,
            store_output=lambda _run, data, _peer, *, truncated: self.outputs.append((data, truncated)),
            stop_requests=self.control,
            check_late_run=self._check_late_run,
            open_output_log=lambda _request, _peer: self.logs_output,
            judge_line_run=lambda run, _code: replace(run, state=RunState.DONE),
        )
        permissions = SimpleNamespace(claim_denial_reason=lambda _peer: "")
        ClaimRoutes(config, driver, node.jobs, permissions, callbacks).register(self.router.feature("claims"))

    async def _start_manual_run(self, request, *, force):
        return self._node.jobs.start_manual_run(request, force=force)

    async def _check_late_run(self, _request):
        raise Refused(self.late_run_refusal)

    def route(self, action: str, peer: PeerCredentials | None = PEER, **body) -> HttpResponse:
        """Return the immediate response to a request about the job `report`."""
        content = json.dumps({"nonce": "mine"} | body).encode()
        return self.router.respond(HttpRequest("POST", f"/v1/jobs/report/{action}", content, peer))

    async def post(self, action: str, **body) -> tuple[int, dict[str, str]]:
        """Return the status and the headers of the final response."""
        response = self.route(action, **body)
        response = await response.produce() if response.produce else response
        return response.status, dict(response.headers)


@pytest.fixture
def api(node) -> ClaimApi:
    """Return the routes of a leader."""
    return ClaimApi(node)


# Claims.


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ({}, {"overlaps": True, "has_catch_up": True, "has_rerun": False, "wait_ms": 30_000}),
        ({"overlap": "skip"}, {"overlaps": False}),
        ({"no_catch_up": True}, {"has_catch_up": False}),
        ({"settings": {"rerun_ms": 1}}, {"has_rerun": True}),
        ({"settings": {"rerun_ms": None}}, {"has_rerun": False}),
        ({"wait_ms": 35_000}, {"wait_ms": 35_000}),
        ({"by_hand": True}, {"by_hand": True, "wait_ms": 2 * LEASE_MS}),
    ],
)
async def test_fields_of_a_claim_reach_the_coordinator(api, body, expected):
    """The first row has the defaults."""
    await api.post("claim", **body)
    assert {name: getattr(api.requests[0], name) for name in expected} == expected


@pytest.mark.parametrize(("age_ms", "is_used"), [(MAX_GAP_MS - 1, True), (MAX_GAP_MS, False), (-1, False)])
def test_implausible_call_time_is_replaced_by_the_current_time(monkeypatch, age_ms, is_used):
    """A guard in a container may have another boot clock."""
    now = 2 * MAX_GAP_MS * MILLISECOND_NS
    monkeypatch.setattr(clock, "now_ns", lambda: now)
    reported = now - age_ms * MILLISECOND_NS
    assert called_at(JsonRequestBody(b'{"called_at_ns": %d}' % reported)) == (reported if is_used else now)


@pytest.mark.parametrize(("action", "nonce"), [("late", LATE_NONCE), ("start", MANUAL_NONCE)])
async def test_late_or_manual_run_in_an_unknown_election_gets_404(api, action, nonce):
    """The response lists the existing elections."""
    assert await api.post(action, nonce=nonce, election="nope") == (404, {"Leader-Elections": "default"})


@pytest.mark.parametrize(
    ("action", "nonce"), [("claim", MANUAL_NONCE), ("start", "mine"), ("late", "leader.late-soon")]
)
async def test_nonce_of_another_kind_of_run_gets_400(api, action, nonce):
    """The nonce decides which rules apply to a run."""
    status, headers = await api.post(action, nonce=nonce)
    assert (status, "nonce" in headers["Leader-Error"]) == (400, True)


async def test_late_run_that_fails_its_check_gets_409(api, node):
    """Nothing is claimed."""
    api.late_run_refusal = "node b has not reported"
    assert await api.post("late", nonce=LATE_NONCE) == (409, {"Leader-Error": api.late_run_refusal})
    assert node.stored_states() == [{}] * 3


@pytest.mark.parametrize(
    ("peer", "sends_output", "logs_output", "keeps_output", "flags"),
    [
        (PEER, True, True, False, {"Leader-Log-Output"}),
        (PEER, True, False, True, {"Leader-Keep-Output"}),
        (PEER, False, True, False, set()),
        (None, True, True, False, set()),
    ],
)
async def test_grant_says_which_output_the_agent_wants(
    api, peer, sends_output, logs_output, keeps_output, flags
):
    """The log needs a known user, who becomes the owner of the run."""
    api.logs_output, api.job_config.keep_output = logs_output, keeps_output
    _, headers = await api.post("claim", peer=peer, sends_output=sends_output)
    assert {name for name, value in headers.items() if value == "true"} == flags
    assert api.control.calls == [("claimant", peer and peer.uid)]


@pytest.mark.parametrize(
    ("first", "second", "is_flagged"), [(1, 2, True), (1, 1, False), (0, 2, False), (1, 0, False)]
)
async def test_taken_call_is_flagged_if_the_start_had_another_command(api, first, second, is_flagged):
    """Two lines share a name, so one of them never runs. A client without a digest sends 0."""
    await api.post("claim", command=first)
    _, headers = await api.post("claim", nonce="second", command=second)
    assert (headers["Leader-Claim"], "Leader-Other-Command" in headers) == ("taken", is_flagged)


async def test_overlapping_call_with_another_command_is_not_flagged(api, node):
    """The line may have been edited since the previous run."""
    await api.post("claim", command=1)
    api.route("run", tick_ms=clock.wall_ms()).subscribe(print)
    await node.wait_until(60)
    _, headers = await api.post("claim", nonce="second", command=2, overlap="skip")
    assert (headers["Leader-Claim"], "Leader-Other-Command" in headers) == ("overlaps", False)


@pytest.mark.parametrize(("limit", "is_flagged"), [(2, True), (1, False)])
async def test_only_the_commands_of_the_latest_calls_are_kept(api, monkeypatch, limit, is_flagged):
    """The agent's memory must not grow with each call."""
    monkeypatch.setattr(routes, "MAX_JOBS", limit)
    await api.post("claim", command=1)
    _, headers = await api.post("claim", nonce="second", command=2)
    assert ("Leader-Other-Command" in headers) is is_flagged


async def test_disabled_job_is_reported_as_taken_with_a_flag(api, node):
    """A client that ignores the flag still skips the run."""
    node.disable_job()
    status, headers = await api.post("claim")
    assert (status, headers["Leader-Claim"], headers["Leader-Disabled"]) == (200, "taken", "true")


async def test_unsaved_start_is_refused_and_shared_with_all_nodes(api, node):
    """The alert can then name the cause."""
    node.disk.is_required, node.disk.works = True, False
    status, headers = await api.post("claim")
    assert (status, headers["Leader-Claim"], api.control.calls) == (503, "unsaved", [("unsaved", "mine")])


async def test_call_during_a_clock_step_is_missed_with_its_own_error(api, node, virtual_clock):
    """Clients know no separate decision for it."""
    node.cluster.leads = False
    response = asyncio.create_task(api.post("claim"))
    await node.wait_until(1)
    virtual_clock.wall_step_ms = 60_000
    status, headers = await response
    assert (status, headers["Leader-Claim"]) == (503, "missed")
    assert CLOCK_STEP_MESSAGE.startswith(headers["Leader-Error"])


# Manual runs.


async def test_manual_run_waits_for_the_resumption_and_is_saved(api, node):
    """The saved start cancels a catch-up."""
    api.resume_s, node.disk.is_required = 1, True
    status, headers = await api.post("start", nonce=MANUAL_NONCE, tick_ms=5000)
    assert (status, headers["Leader-Claim"], node.elapsed_s, node.disk.saved) == (200, "yours", 1, [5000])


async def test_manual_run_on_a_follower_gets_409_unless_it_is_forced(api, node):
    """A forced run has the term 0."""
    node.cluster.leads = False
    assert (await api.post("start", nonce=MANUAL_NONCE))[0] == 409
    assert (await api.post("start", nonce=MANUAL_NONCE, force=True))[1]["Leader-Term"] == "0"


async def test_manual_run_that_would_overlap_is_told_the_active_run(api, node):
    """The response is that of a skipped scheduled run."""
    node.history.record(run_of("b"), 45_000)
    _, headers = await api.post("start", nonce=MANUAL_NONCE, overlap="skip")
    assert (headers["Leader-Claim"], headers["Leader-Node"]) == ("overlaps", "b")


# Running jobs.


@pytest.mark.parametrize(("peer", "uid"), [(PEER, 1000), (None, None)])
async def test_stream_of_a_run_opens_its_ticket_and_carries_stop_requests(api, node, peer, uid):
    """It uses one of the slots for jobs. Its end also ends the subscription."""
    response = api.route("run", peer, settings={"lock": "database"}, waiting=True)
    assert (response.is_for_job, api.control.calls) == (
        True,
        [("ticket", {"lock": "database"}, True), ("guard", uid)],
    )
    close = response.subscribe(print)
    assert (api.control.listeners, len(node.runs.connected_runs())) == ([print], 1)
    close()
    assert (api.control.listeners, node.runs.connected_runs()) == ([], [])


@pytest.mark.parametrize(("is_stopped", "event"), [(False, None), (True, "stop")])
async def test_guard_without_a_free_connection_polls_for_stop_requests(api, node, is_stopped, event):
    """Its run counts as connected."""
    api.control.is_stopped = is_stopped
    response = api.route("run").on_job_slots_full(100)
    assert (response.status, json.loads(response.body).get("event")) == (503, event)
    assert len(node.runs.connected_runs()) == 1


@pytest.mark.parametrize(("action", "is_noted"), [("run", True), ("end", True), ("claim", False)])
async def test_report_that_waits_for_a_user_lookup_protects_its_job(api, node, action, is_noted):
    """Its run must not count as interrupted meanwhile."""
    api.router.on_slow_lookup(HttpRequest("POST", f"/v1/jobs/report/{action}"))
    assert ("report" in node.runs.delayed_reports) is is_noted


# Results.


@pytest.mark.parametrize(
    ("size", "body", "expected"),
    [
        (MAX_OUTPUT_BYTES, {}, [(b"b" * MAX_OUTPUT_BYTES, False)]),
        (MAX_OUTPUT_BYTES + 1, {}, [(b"b" * MAX_OUTPUT_BYTES, True)]),
        (1, {"output_truncated": True}, [(b"b", True)]),
        (1, {"peer": None}, []),
        (0, {}, []),
    ],
)
async def test_end_of_the_reported_output_is_stored(api, size, body, expected):
    """It is not stored for an unknown user."""
    output = (b"a" + b"b" * MAX_OUTPUT_BYTES)[-size:]
    await api.post("end", state="failed", **body, **({"output": b64encode(output).decode()} if size else {}))
    assert api.outputs == expected


async def test_result_of_a_requested_stop_is_recorded_only_after_its_clearing(api, node):
    """The other nodes would otherwise send an alert."""
    api.control.is_stopped = True
    body = {"state": "stopped", "stop_cause": "requested", "time_limit_ms": 9, "settings": {"alert_after": 2}}
    response = asyncio.create_task(api.post("end", **body))
    await node.wait_until(1)
    assert (api.control.calls, node.recorded_states()) == ([("clear",)], {})
    api.control.cleared.set()
    assert (await response)[0] == 200
    assert api.control.calls[1:] == [("details", "requested", 9, {"alert_after": 2})]
    assert node.stored_states() == [{"mine": "stopped"}] * 3


async def test_result_is_recorded_even_without_a_free_slot(api, node):
    """Only the confirmation is left out."""
    deferred = api.route("end", state="done")
    response = deferred.on_job_slots_full(100)
    assert (deferred.is_for_job, response.status, json.loads(response.body)) == (
        True,
        202,
        {"recorded": False},
    )
    assert (api.control.calls[0], node.history.find_run(KEY, "mine").state) == (("clear",), RunState.DONE)


@pytest.mark.parametrize(
    ("nonce", "state", "expected"),
    [
        (f"{LINE_NONCE_PREFIX}mine", "failed", "done"),
        (f"{LINE_NONCE_PREFIX}mine", "stopped", "stopped"),
        ("mine", "failed", "failed"),
    ],
)
async def test_only_the_exit_code_of_an_is_leader_line_is_judged(api, node, nonce, state, expected):
    """Here every code of such a line is harmless."""
    await api.post("end", nonce=nonce, state=state, code=1)
    assert node.recorded_states() == {nonce: expected}


async def test_reported_run_is_dated_by_its_call(api, node):
    """A restarted agent learns of the run only from its guard."""
    api.route("run", called_at_ns=clock.now_ns() - 2000 * MILLISECOND_NS).subscribe(print)
    assert [run.age_ms for run in node.runs.running("default")] == [2000]


async def test_stop_cause_that_is_no_name_gets_400(api):
    """All nodes store and display it."""
    assert (await api.post("end", state="stopped", stop_cause="two words"))[0] == 400


async def test_result_that_no_majority_stores_within_two_seconds_gets_202(api, node):
    """The guard then repeats its report."""
    node.servers[0].refuses = node.servers[1].refuses = True
    response = await api.route("end", state="done").produce()
    assert (response.status, json.loads(response.body), node.elapsed_s) == (202, {"recorded": False}, 2)
