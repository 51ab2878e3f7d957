"""What `leader health` says of what an agent knows."""

from dataclasses import replace

import pytest

from leader.alerts.problem_rules import report_from_status
from leader.alerts.problems import ProblemReport
from leader.base.snapshot import (
    ClusterStatusView,
    ElectionView,
    JobView,
    NodePauseView,
    RunView,
    StallOrClockJumpView,
)
from leader.tui.health import evaluate_health, format_plugin_output
from leader.tui.verdict import NagiosCheckSeverity
from tests.unit.tui.examples import CLUSTER, DEFAULT, LED, instance

MINUTE_MS = 60_000
ALL_UP = tuple(instance(name) for name in "abcde")
WELL = replace(CLUSTER, tolerates=2, verdict="5 of 5 instances answer; 2 more may fail", instances=ALL_UP)


HealthInputs = tuple[ClusterStatusView, ProblemReport]


def known(
    view: ClusterStatusView = WELL,
    elections: tuple[ElectionView, ...] = (DEFAULT,),
    jobs: tuple[JobView, ...] = (),
    incidents: tuple[StallOrClockJumpView, ...] = (),
) -> HealthInputs:
    """Return a status and its problems."""
    view = replace(view, elections=elections)
    return view, report_from_status(view, jobs, incidents, 1_800_000_000_000)


def recovered(*jobs: JobView) -> JobView:
    """Return a job with these jobs' runs and a later success."""
    return job("done", 0, more=tuple(run for other in jobs for run in other.runs))


def job(state: str, ms_ago: int, *, more: tuple[RunView, ...] = ()) -> JobView:
    """A job whose last tick ended so, so long ago."""
    run = RunView("2026-01-31T12:00:00Z", state, "web-1", 1, ms_ago, None, None)
    return JobView("report", "default", 0, 0, (run, *more))


def jump(ms_ago: int) -> StallOrClockJumpView:
    """The clock jumped, so long ago."""
    return StallOrClockJumpView(
        "clock-jumped", "2026-01-31T12:00:00Z", ms_ago, 90_000, "the wall clock jumped by 1m30s"
    )


def test_a_standby_is_well_and_names_the_leader() -> None:
    """It leads nothing, and that is no fault."""
    severity, said = evaluate_health(*known())
    assert severity is NagiosCheckSeverity.OK
    assert said == (
        "LEADER OK - default: web-1 leads; 5 of 5 instances answer; 2 more may fail | "
        "instances=5;5:;3:;0;5 leaderless=0;;0;0;1 led=0;;;0;1 nodes=3;;;0 round_trip=0.000418s;;;0"
    )


def test_a_leader_says_how_long_its_lease_lasts() -> None:
    """The shortest of all that it leads, in the performance data."""
    severity, said = evaluate_health(*known(elections=(LED, DEFAULT)))
    assert severity is NagiosCheckSeverity.OK
    assert "default: this node leads" in said
    assert " led=1;;;0;2 " in said
    assert " lease_remaining=8.234s;;;0;10 " in said


def test_many_elections_stay_one_short_line() -> None:
    """Only the first few are named."""
    many = tuple(replace(DEFAULT, election=f"e{number}") for number in range(50))
    assert "e2: web-1 leads; 47 more elections; 5 of 5" in evaluate_health(*known(elections=many))[1]


@pytest.mark.parametrize(
    ("changed", "said"),
    [
        (known(elections=(replace(DEFAULT, leader=""),)), "nobody leads default"),
        (known(replace(WELL, tolerates=-1, verdict="no majority: 2 of 5 instances answer")), "no majority"),
    ],
)
def test_no_leader_and_no_majority_are_critical(changed: HealthInputs, said: str) -> None:
    """Exit code 2."""
    severity, text = evaluate_health(*changed)
    assert (severity, int(severity)) == (NagiosCheckSeverity.CRITICAL, 2)
    assert text.startswith(f"LEADER CRITICAL - {said}")


@pytest.mark.parametrize(
    ("changed", "said"),
    [
        (known(CLUSTER), "instance e does not answer at e:6379: start it, or mend the network between"),
        (
            known(replace(WELL, pause=NodePauseView("kernel", "uid 0", "", None))),
            "this node is paused: kernel",
        ),
        (
            known(replace(WELL, pause=NodePauseView("", "uid 0", "", None))),
            "this node is paused: no reason was given",
        ),
        (
            known(replace(WELL, unfit="the disk is full")),
            "this node fails its health check: the disk is full",
        ),
        (
            known(elections=(replace(DEFAULT, barred="instance a keeps another list"),) * 2),
            "this node cannot become leader: instance a keeps another list",
        ),
        (
            known(jobs=(recovered(job("missed", MINUTE_MS)),)),
            "job report had 1 missed run in the last hour, 1m ago",
        ),
        (
            known(jobs=(recovered(job("interrupted", MINUTE_MS), job("interrupted", 2 * MINUTE_MS)),)),
            "job report had 2 interrupted runs in the last hour, 1m ago",
        ),
        (known(incidents=(jump(MINUTE_MS),)), "the wall clock jumped by 1m30s, 1m ago"),
    ],
)
def test_what_is_to_be_looked_at_is_a_warning(changed: HealthInputs, said: str) -> None:
    """Exit code 1: an instance down, this node paused or unfit, something lost or odd in the last hour."""
    severity, text = evaluate_health(*changed)
    assert (severity, int(severity)) == (NagiosCheckSeverity.WARNING, 1)
    assert text.split(" | ")[0] == f"LEADER WARNING - {said}"


def test_what_is_more_than_an_hour_ago_is_told_no_more() -> None:
    """An alarm that nobody can end is one that nobody reads."""
    hour_ms = 60 * MINUTE_MS
    old = known(
        jobs=(recovered(job("missed", hour_ms), job("interrupted", hour_ms)),), incidents=(jump(hour_ms),)
    )
    assert evaluate_health(*old)[0] is NagiosCheckSeverity.OK


def test_a_job_in_trouble_is_a_warning_until_a_run_ends_well() -> None:
    """However long ago; of many jobs the first few are named. What the agent cannot send is told, too."""
    failed, running = job("failed", 5 * 60 * MINUTE_MS), job("running", MINUTE_MS)
    assert evaluate_health(*known(jobs=(failed,)))[0] is NagiosCheckSeverity.OK
    failed = replace(failed, runs=(*running.runs, *failed.runs), in_trouble=True)
    severity, said = evaluate_health(*known(jobs=tuple(replace(failed, job=name) for name in "abcde")))
    assert severity is NagiosCheckSeverity.WARNING
    assert said.startswith("LEADER WARNING - job a failed on web-1, 5h ago; job b failed")
    assert said.split(" | ")[0].endswith("; 2 more failing")
    assert "job report is failing" in evaluate_health(*known(jobs=(replace(running, in_trouble=True),)))[1]
    assert (
        "WARNING - messages do" in evaluate_health(*known(replace(WELL, untold="messages do not get out")))[1]
    )


def test_the_worst_comes_first_and_all_is_told() -> None:
    """One line has all that is wrong."""
    severity, text = evaluate_health(*known(CLUSTER, elections=(replace(DEFAULT, leader=""),)))
    assert severity is NagiosCheckSeverity.CRITICAL
    assert text.startswith("LEADER CRITICAL - nobody leads default; instance e does not answer")


def test_what_others_wrote_neither_breaks_the_line_nor_begins_performance_data() -> None:
    """A reason with a bar or a line's end in it stays within its line."""
    assert format_plugin_output(NagiosCheckSeverity.WARNING, "a|b\nc") == "LEADER WARNING - a/b?c"
