"""The responses to a guard that asks for a retry, or reports a surviving process."""

import json
from types import SimpleNamespace

import pytest

from leader.api.job_settings import LOCK, JobSettings
from leader.http_server.http import HttpRequest
from leader.jobs.history.attempt_routes import JobAttemptRoutes
from leader.jobs.history.run_control import JobRunControl
from leader.model.run_details import RunDetails
from leader.model.runs import RunRecord, RunState
from tests.support.fake_job_history import InMemoryRecords, history_in_memory

KEY, TERM = ("backup", "default"), 7


class Leader:
    """The attempt routes of a leader that permits every client."""

    def __init__(self):
        self.history, self._routes = history_in_memory(), {}
        self.control = JobRunControl(self.history, InMemoryRecords())
        member = SimpleNamespace(is_awaited_by_drain=lambda _nonce: False)
        driver = SimpleNamespace(electors={"default"}, is_resuming=lambda _election: False, member=member)
        permissions = SimpleNamespace(claim_denial_reason=lambda _peer: "")
        routes = JobAttemptRoutes(self.history, self.control, driver, lambda _election: TERM, permissions)
        routes.register(SimpleNamespace(get=self._routes.__setitem__, post=self._routes.__setitem__))

    def post(self, action, **fields):
        """Return the status and the document of the response to the guard of the run `first`."""
        body = json.dumps({"nonce": "first", "term": TERM} | fields).encode()
        response = self._routes["/v1/jobs/{job}/" + action](HttpRequest("POST", "/", body), "backup")
        return response.status, json.loads(response.body)


@pytest.mark.parametrize(("fields", "details"), [({}, ()), ({"attempt": 2}, (RunDetails("first", 2),))])
def test_permitted_retry_is_recorded_only_when_it_is_due(fields, details):
    """A guard also asks during its delay, without the attempt's number."""
    leader = Leader()
    assert leader.post("retry", **fields) == (200, {"retry": True})
    assert leader.control.details(KEY) == details


def test_retry_is_denied_in_a_removed_election():
    """A reload has removed it while the run was active."""
    status, document = Leader().post("retry", election="reports")
    assert (status, document["error"]) == (409, "the election reports was removed")


def test_retry_is_undecided_before_the_first_sync():
    """The job may have been disabled while the agent was down."""
    leader = Leader()
    leader.history._records.is_first_sync_over = False
    assert leader.post("retry")[0] == 503


@pytest.mark.parametrize(("is_waiting", "status"), [(True, 200), (False, 409)])
async def test_later_run_prevents_a_retry_only_once_its_command_has_started(is_waiting, status):
    """It may be waiting for the lock that the failed run holds."""
    leader, later = Leader(), RunRecord("backup", "later", RunState.RUNNING, "a", "default", TERM, 60_000)
    leader.history.record(later, gap_ms=45_000)
    leader.control.open_ticket(later, JobSettings({LOCK: "db"}), is_waiting=is_waiting)
    assert leader.post("retry")[0] == status


def test_surviving_process_is_recorded():
    """That raises the alert about a stuck run."""
    leader = Leader()
    assert leader.post("survivor") == (200, {"recorded": True})
    assert leader.control.find_details(KEY, "first").survived_kill
