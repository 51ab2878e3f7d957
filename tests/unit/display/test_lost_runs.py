"""The screens fold the lost runs of recovered jobs into one last line."""

from dataclasses import replace

from leader.base.snapshot import StallOrClockJumpView
from leader.display.health import evaluate_health
from leader.display.verdict import verdict_messages
from tests.unit.display.health_examples import MINUTE_MS, job, recovered, verdict_of
from tests.unit.display.problem_faults import screens, transmitted

MISSED, INTERRUPTED = job("missed", MINUTE_MS), job("interrupted", 2 * MINUTE_MS)
RECOVERED_JOBS = tuple(replace(recovered(MISSED), job=name) for name in "abcde")
FOLDED = "5 recovered jobs had missed runs in the last 10 minutes: a, b, c and 2 more"


def test_screens_show_a_failing_job_before_one_line_for_all_recovered_jobs():
    """They count that line as one problem."""
    verdict = verdict_of(jobs=(*RECOVERED_JOBS, replace(job("failed", 0), in_trouble=True)))
    texts = screens(verdict) | {"health": evaluate_health(verdict, is_terminal=True)[1]}
    for text in texts.values():
        assert text.index("job report failed") < text.index(FOLDED)
        assert text.count("in the last 10 minutes") == 1
    for name in ("status", "doctor", "page"):
        assert "WARNING: cluster prod has 2 problems" in texts[name]
    assert "Found: 2 problems" in texts["doctor"]


def test_folded_line_follows_other_past_problems():
    """A freeze may need attention, while these jobs have recovered."""
    freeze = StallOrClockJumpView("frozen", "2026-01-31T12:00:00Z", 0, 4000, "it stalled")
    first, last = verdict_messages(verdict_of(jobs=RECOVERED_JOBS, incidents=(freeze,)))
    assert (first.text.startswith("it stalled"), last.text) == (True, FOLDED)


def test_job_with_missed_and_interrupted_runs_is_named_once():
    """The agent reports a problem for each state."""
    (message,) = verdict_messages(verdict_of(jobs=(recovered(MISSED, INTERRUPTED),)))
    assert message.text == "1 recovered job had missed or interrupted runs in the last 10 minutes: report"


def test_piped_health_and_json_keep_one_problem_for_each_job():
    """Programs read them."""
    verdict = verdict_of(jobs=RECOVERED_JOBS[:3])
    line = evaluate_health(verdict)[1]
    assert line.startswith("LEADER WARNING - job a had 1 missed run in the last 10 minutes")
    assert "job b had 1 missed run" in line
    assert [problem.job for problem in transmitted(verdict).report.problems] == list("abc")
