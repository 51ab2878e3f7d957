"""Which runs `leader job disable --all --wait` waits for."""

from types import SimpleNamespace

import pytest

from leader.base.durations import MINUTE_MS, MINUTE_NS
from leader.base.steps import run_at_once
from leader.jobs.history.active_runs import find_active_runs
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.known_candidates import MAX_CANDIDATES

KEY = "backup", "default"
DEFAULTS = {
    "alive": [], "returned": [], "registered": ["b"], "candidates": [],
    "silent": 5, "lasted": 0, "cleared": 0, "has_ended": False,
}  # fmt: skip
"""Times are in minutes. The run began on node b at minute 10, and it is now minute 60."""


@pytest.mark.parametrize(
    ("state", "changes", "is_active"),
    [
        ("running", {"alive": ["b"], "cleared": 59}, True),
        ("interrupted", {"alive": ["b"]}, False),
        ("interrupted", {"alive": ["b"], "returned": ["b"]}, True),
        ("interrupted", {"alive": ["b"], "returned": ["b"], "cleared": 59}, False),
        ("done", {}, False),
        ("running", {"cleared": 30}, True),
        ("running", {"cleared": 59}, False),
        ("interrupted", {}, True),
        ("interrupted", {"lasted": 45}, True),
        ("interrupted", {"lasted": 20}, False),
        ("interrupted", {"has_ended": True}, False),
        ("interrupted", {"lasted": 45, "cleared": 59}, False),
        ("running", {"silent": 9}, True),
        ("running", {"silent": 10}, False),
        ("running", {"registered": []}, False),
        ("running", {"registered": [], "candidates": ["b"]}, True),
        ("running", {"registered": [], "candidates": range(MAX_CANDIDATES)}, True),
    ],
)
def test_run_is_active_until_there_is_evidence_of_its_end(state, changes, is_active):
    """A clear counts only if it follows the node's silence."""
    facts = SimpleNamespace(**DEFAULTS | changes)
    run = JobHistoryEntry("run", state, "b", 1, 10 * MINUTE_MS, 10 * MINUTE_MS, facts.lasted * MINUTE_MS)
    cluster = SimpleNamespace(
        now_ms=60 * MINUTE_MS,
        view=SimpleNamespace(nodes=[SimpleNamespace(name=name) for name in facts.registered]),
        known_candidates={"default": dict.fromkeys(facts.candidates)},
        alive=facts.alive,
        last_seen_ms_ago={"b": facts.silent * MINUTE_MS},
        jobs={KEY: JobHistory(KEY, (run,), cleared_ms=facts.cleared * MINUTE_MS)},
        run_ticket=lambda _key, _run: facts,
    )
    found = run_at_once(find_active_runs(cluster, facts.returned, lambda _node: facts.silent * MINUTE_NS))
    assert [run.is_silent for run in found] == ([not facts.alive] if is_active else [])
