"""Routes for the attempts of a run: a guard asks whether it may retry, or reports a surviving process."""

from collections.abc import Callable
from functools import partial

from leader.base import clock
from leader.election.driver import ElectionDriver
from leader.http_server.http import HttpRequest, HttpResponse, json_response
from leader.http_server.permissions import ApiPermissions
from leader.http_server.request_body import BadRequestError, JsonRequestBody, validate_name
from leader.http_server.router import FeatureRoutes
from leader.jobs.claims.responses import job_error_response, with_flag
from leader.jobs.history.retry_rules import RetryConditions, retry_denial_reason
from leader.jobs.history.run_control import JobRunControl
from leader.jobs.history.store import JobHistoryStore
from leader.model.job_history import JobHistoryEntry
from leader.model.run_details import MAX_ATTEMPTS
from leader.model.runs import RunRecord, RunState

type RunHandler = Callable[[RunRecord, JsonRequestBody], HttpResponse]


def handle_run_request(
    permissions: ApiPermissions, handler: RunHandler, request: HttpRequest, job: str
) -> HttpResponse:
    """Call the handler with the run that the request names, if the client may run jobs."""
    if denial := permissions.claim_denial_reason(request.peer):
        return job_error_response(403, denial)
    try:
        body = JsonRequestBody(request.body)
        run = RunRecord(
            job=validate_name(job, "job"),
            nonce=body.name("nonce", ""),
            state=RunState.RUNNING,
            node="",
            election=body.name("election", "default"),
            term=body.number("term", 0),
            tick_ms=body.number("tick_ms", 0, clock.MAX_WALL_MS),
        )
        return handler(run, body)
    except BadRequestError as error:
        return job_error_response(400, str(error))


class JobAttemptRoutes:
    """The routes that a guard uses after an attempt has failed, and the list of attempts for displays."""

    def __init__(
        self,
        history: JobHistoryStore,
        control: JobRunControl,
        driver: ElectionDriver,
        leader_term: Callable[[str], int | None],
        permissions: ApiPermissions,
    ) -> None:
        """`leader_term` returns the term in which this node leads an election, or None."""
        self._history = history
        self._control = control
        self._driver = driver
        self._leader_term = leader_term
        self._permissions = permissions

    def register(self, routes: FeatureRoutes) -> None:
        """Register the routes."""
        routes.post("/v1/jobs/{job}/retry", partial(handle_run_request, self._permissions, self._retry))
        routes.post("/v1/jobs/{job}/survivor", partial(handle_run_request, self._permissions, self._survivor))
        routes.get("/v1/job-attempts/{job}", self._attempts)

    def _retry(self, run: RunRecord, body: JsonRequestBody) -> HttpResponse:
        """Respond with 200 if the run may make another attempt, 409 if not, and 503 if that is unknown.

        A guard asks repeatedly during its delay. It sends the number `attempt` when that attempt is due.
        """
        attempt, key = body.number("attempt", 0, MAX_ATTEMPTS), (run.job, run.election)
        if run.election not in self._driver.electors:
            return job_error_response(409, f"the election {run.election} was removed")
        # A restarted agent may yet resume its leadership, or learn that the job was disabled.
        if self._driver.is_resuming(run.election) or not self._history.is_first_sync_over:
            return job_error_response(503, "the agent has just started: try again")
        job, tickets = self._history.get(key), self._history.tickets
        conditions = RetryConditions(
            job,
            self._leader_term(run.election),
            is_awaited_by_drain=self._driver.member.is_awaited_by_drain(run.nonce),
            is_stop_requested=self._control.is_stop_requested(run),
            disable=self._history.disable_of(key, clock.wall_ms()),
            waiting_nonces={other.nonce for other in job.runs if tickets.get(key, other).is_waiting},
        )
        if reason := retry_denial_reason(JobHistoryEntry.from_record(run), conditions):
            denial = job_error_response(409, reason)
            return with_flag(denial, "Leader-Stop-Requested") if conditions.is_stop_requested else denial
        if attempt:
            self._control.record_attempt(key, run.nonce, attempt)
        return json_response(200, {"retry": True})

    def _survivor(self, run: RunRecord, _body: JsonRequestBody) -> HttpResponse:
        """Record that a process of the run could not be killed, which raises an alert."""
        self._control.record_survivor((run.job, run.election), run.nonce)
        return json_response(200, {"recorded": True})

    def _attempts(self, _request: HttpRequest, job: str) -> HttpResponse:
        """Respond with the attempts of the job's retried runs and the causes of its stopped runs."""
        return json_response(200, self._control.run_notes(job))
