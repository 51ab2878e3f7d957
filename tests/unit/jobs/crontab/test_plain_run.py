"""A manual run of an `is-leader` line is claimed and reported by the command that starts it."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from leader.guards.claimed_run import UNDECIDED, retry_report_in_background
from leader.jobs.crontab.execution import plain_run
from leader.model.gap import LINE_NONCE_PREFIX, MANUAL_NONCE_PREFIX
from leader.model.stop_causes import StopCause

LINE = SimpleNamespace(socket="/missing/leader.sock", guard=SimpleNamespace(election="default"))


class ManualRun:
    """The agent and the line of a manual run, which record what they are given."""

    def __init__(self):
        self.decision, self.code, self.options = "yours", 0, []
        self.call = self.report = self.result = None

    def claim_tick(self, state):
        self.call = state.call
        return {"leader-claim": self.decision, "leader-term": "7"}

    def reporter(self, report):
        self.report = report
        return nullcontext(self)

    def run_line(self, _line, option):
        self.options.append(option)
        return self.code


@pytest.fixture
def run(monkeypatch):
    """Provide a run that the agent grants."""
    run = ManualRun()
    monkeypatch.setattr(plain_run, "claim_tick", run.claim_tick)
    monkeypatch.setattr(plain_run, "JobRunReporter", run.reporter)
    monkeypatch.setattr(plain_run, "run_line", run.run_line)
    return run


@pytest.mark.parametrize(("code", "state"), [(0, "done"), (3, "failed"), (130, "stopped")])
def test_exit_code_is_reported_as_the_result(run, code, state):
    """Ctrl-C is no failure, and so raises no alert."""
    run.code = code
    assert plain_run.run_plain_line(LINE, "backup", force=False) == code
    assert (run.result, run.report.stop_cause) == ((state, code), StopCause.CTRL_C)


@pytest.mark.parametrize(("force", "option"), [(False, "--manual"), (True, "--force")])
def test_only_a_forced_run_needs_no_majority_for_its_report(run, force, option):
    """`--force` is for an outage. The retry must outlive this command."""
    plain_run.run_plain_line(LINE, "backup", force=force)
    assert (run.options, run.report.needs_majority) == ([option], not force)
    assert run.report.retry_in_background is retry_report_in_background


def test_run_id_marks_a_manual_run_of_a_line(run):
    """The agent then judges the exit code by the line's rules."""
    plain_run.run_plain_line(LINE, "backup", force=False)
    assert run.call.nonce.startswith(MANUAL_NONCE_PREFIX + LINE_NONCE_PREFIX)
    assert run.call.is_manual


def test_line_does_not_start_without_its_claim(run):
    """Its guard would say yes, although this node may no longer lead."""
    run.decision = "undecided"
    assert (plain_run.run_plain_line(LINE, "backup", force=False), run.options) == (UNDECIDED, [])
