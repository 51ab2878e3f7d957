"""The messages about runs that never started their command, and about reruns."""

from dataclasses import replace

import pytest

from leader.alerts.clauses import with_ending
from leader.alerts.messages import format_line
from leader.alerts.notification_policy import Alert, Notification
from leader.alerts.resolution import find_resolution
from leader.base.durations import HOUR_MS, MINUTE_MS
from leader.model.gap import late_nonce_prefix
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.job_status import LateRunForecast
from leader.model.run_details import RunDetails, RunStage, RunTicket
from leader.problems.job_problems import failure_problem, late_start_event
from leader.problems.model import AlertResolution
from tests.simulation.alert_cluster import AlertCluster, CronEntry
from tests.unit.problems.safeguard_examples import with_lines

KEY = "upload", "default"
LINES = CronEntry("upload", daily_at=600), CronEntry("dump", daily_at=600)
STATE = with_lines(AlertCluster(LINES).state("a"), "abc", catch_up_ms=HOUR_MS)
TICK_MS = STATE.now_ms - HOUR_MS
FIRST = JobHistoryEntry("first", "interrupted", "a", 1, TICK_MS, TICK_MS)
LATE = JobHistoryEntry(f"{late_nonce_prefix(MINUTE_MS)}x", "running", "b", 2, TICK_MS, TICK_MS + MINUTE_MS)


def state_with(cause="", **ticket):
    """Return a state in which all runs have this stop cause and ticket."""
    return replace(
        STATE,
        run_details=lambda *_: RunDetails("", stop_cause=cause),
        run_ticket=lambda *_: RunTicket(**ticket),
    )


@pytest.mark.parametrize(
    ("cause", "blocker", "reason"),
    [
        ("dependency", "dump", "dump had never run"),
        ("dependency", "dmup", "the job dmup is unknown"),
        ("dependency", "upload", "upload needs itself"),
        ("dependency", "", "a job of LEADER_NEEDS had not succeeded in time"),
        ("wait-refused", "", "the agent could not let the run wait for its turn"),
    ],
)
def test_stopped_wait_says_why_the_command_did_not_start(cause, blocker, reason):
    """The parent's name is in the ticket."""
    problem = failure_problem(
        state_with(cause, blocker=blocker), JobHistory(KEY), FIRST._replace(state="stopped")
    )
    assert problem.message == f"upload was not started on a because {reason}"


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"state": "missed"}, "had missed its run"),
        ({"state": "interrupted"}, "was interrupted"),
        ({"state": "stopped", "code": 125}, "was cancelled"),
        ({"state": "done", "tick_ms": TICK_MS - HOUR_MS}, "had only an outdated success"),
        ({"state": "done", "duration_ms": HOUR_MS}, "had not succeeded in time"),
    ],
)
def test_stopped_wait_names_the_state_that_its_parent_had(changes, words):
    """The parent's later success does not change that."""
    later = JobHistoryEntry("later", "done", "a", 1, STATE.now_ms, STATE.now_ms)
    parent = JobHistory(("dump", "default"), (later, FIRST._replace(**changes)))
    state = replace(
        state_with(blocker="dump"),
        jobs={parent.key: parent},
        run_details=lambda key, _nonce: RunDetails("", stop_cause="dependency" if key == KEY else ""),
    )
    assert failure_problem(state, JobHistory(KEY), FIRST._replace(state="stopped")).label == f"dump {words}"


@pytest.mark.parametrize("kind", ["missed", "interrupted"])
@pytest.mark.parametrize("run_state", ["running", "done"])
def test_run_that_turns_up_has_recovered_only_once_it_has_succeeded(kind, run_state):
    """A miss has another ID than the start that refutes it."""
    lost = FIRST._replace(state=kind, nonce="miss" if kind == "missed" else FIRST.nonce)
    alert = Alert(failure_problem(STATE, JobHistory(KEY), lost), 0, resolution=AlertResolution.RECOVERED)
    state = replace(STATE, jobs={KEY: JobHistory(KEY, (FIRST._replace(state=run_state),))})
    ending = with_ending(state, Notification(alert, reports_problem=False, is_final=True)).ending
    assert ending == ("has recovered" if run_state == "done" else f"was not {kind} after all")


def test_interrupted_wait_says_that_the_command_had_not_started():
    """So it is safe to start by hand."""
    problem = failure_problem(state_with(stage=RunStage.QUEUED, blocker="dump"), JobHistory(KEY), FIRST)
    assert problem.message.endswith("while it waited for dump: its command had not started")


@pytest.mark.parametrize(
    ("runs", "outcome", "note", "variant"),
    [
        ((FIRST,), None, "it may be repeated", "rerun-pending"),
        ((FIRST,), "starts", "it will be repeated", "rerun-pending"),
        ((FIRST,), "waits", "it is waiting to be repeated", "rerun-pending"),
        ((FIRST,), "stays-missed", "it will not be repeated", ""),
        ((LATE, FIRST), None, "it is being repeated on b", "rerun-active"),
        ((LATE._replace(state="done"), FIRST), None, "", ""),
        (
            (FIRST._replace(nonce="next", tick_ms=STATE.now_ms), FIRST),
            "starts",
            "it will not be repeated",
            "",
        ),
        ((LATE._replace(state="interrupted"),), None, "a manual, late or repeated run is not repeated", ""),
    ],
)
def test_interrupted_run_says_whether_it_is_repeated(runs, outcome, note, variant):
    """The message is about the oldest of the runs."""
    forecast = outcome and LateRunForecast(*KEY, TICK_MS, outcome)
    state = replace(state_with(rerun_ms=HOUR_MS), late_run_forecast=lambda _key: forecast)
    problem = failure_problem(state, JobHistory(KEY, runs), runs[-1])
    assert (problem.note, problem.variant) == (note, variant)


@pytest.mark.parametrize("has_failed", [True, False])
def test_announced_rerun_that_fails_or_is_given_up_is_reported_at_once(has_failed):
    """The first notification has told its reader to wait."""
    cluster, outcome = AlertCluster(LINES), "starts"
    cluster.jobs[KEY] = JobHistory(KEY, (FIRST,))
    cluster.overrides = {
        "inventories": STATE.inventories,
        "run_ticket": lambda *_: RunTicket(rerun_ms=HOUR_MS),
        "late_run_forecast": lambda _key: LateRunForecast(*KEY, TICK_MS, outcome),
    }
    cluster.run(3)
    if has_failed:
        cluster.jobs[KEY] = cluster.jobs[KEY].with_runs([LATE._replace(state="failed")])
    outcome = "stays-missed"
    cluster.run(3)
    first, second = (format_line(notification) for _, notification in cluster.messages)
    assert first.endswith("; it will be repeated): leader jobs upload")
    assert ("upload failed on b" if has_failed else "it will not be repeated") in second


def test_rerun_is_no_late_start():
    """That stays so when its first start has left the history."""
    assert late_start_event(STATE, JobHistory(KEY, (LATE, FIRST))) is None
    assert late_start_event(STATE, JobHistory(KEY, (LATE,), trimmed_ms=TICK_MS)) is None


def test_late_start_is_reported_only_after_its_wait():
    """Until then, the alert about the miss stays open."""
    job = JobHistory(KEY, (LATE,))
    waiting = replace(state_with(stage=RunStage.QUEUED), jobs={KEY: job})
    assert late_start_event(waiting, job) is None
    assert find_resolution(waiting, failure_problem(STATE, job, FIRST._replace(state="missed"))) is None
    assert late_start_event(state_with("dependency"), job.with_runs([LATE._replace(state="stopped")])) is None
    assert "started 10m late" in late_start_event(state_with(waited_ms=9 * MINUTE_MS), job).message


def test_returned_run_whose_rerun_is_under_way_has_not_recovered():
    """It counts as running until its wait is cancelled."""
    problem = failure_problem(STATE, JobHistory(KEY), FIRST)
    job = JobHistory(KEY, (LATE, FIRST._replace(state="running")))
    assert find_resolution(replace(STATE, jobs={KEY: job}), problem) is None
