"""The switch of `leader job disable --all`, and its interplay with the disables of single jobs."""

from dataclasses import replace

import pytest

from leader.base import clock
from leader.base.steps import run_at_once
from leader.jobs.history.disables import DisabledJobs
from leader.jobs.history.records import record_key
from leader.model.job_status import ALL_JOBS_MARK, JobDisableRecord
from leader.records.model import SharedRecord
from tests.support.fake_job_history import InMemoryRecords

KNOWN, NEW = ("known", "default"), ("new", "default")


class Node(DisabledJobs):
    """The tables of one node. Each command takes the time of that node's clock."""

    now_ms = 0

    def switch_on(self, at_ms, until_ms=None):
        self.now_ms = at_ms
        disable = JobDisableRecord(at_ms, until_ms, "", "root" + ALL_JOBS_MARK, "a")
        run_at_once(self.disable_all(disable))
        return disable

    def switch_off(self, at_ms):
        self.now_ms = at_ms
        return run_at_once(self.enable_all(at_ms))

    def disable(self, key, at_ms, until_ms=None):
        self.now_ms = at_ms
        self.put(key, disable := JobDisableRecord(at_ms, until_ms, "", "root", "a"), at_ms)
        return disable

    def enable(self, key, at_ms):
        self.now_ms = at_ms
        self.put(key, None, at_ms)

    def disabled(self, at_ms):
        return [key for key in (KNOWN, NEW) if self.disable_of(key, at_ms)]


@pytest.fixture
def node(monkeypatch):
    """Return a node with empty tables."""
    node = Node(InMemoryRecords())
    monkeypatch.setattr(clock, "wall_ms", lambda: node.now_ms)
    return node


def test_switch_covers_all_jobs_until_it_expires(node):
    """No job gets a copy."""
    node.switch_on(100, until_ms=200)
    assert not node.table
    assert (node.disabled(199), node.disabled(200)) == ([KNOWN, NEW], [])


def test_second_switch_replaces_the_first_and_its_exemptions(node):
    """One enable undoes both."""
    node.switch_on(100)
    node.enable(NEW, 110)
    node.switch_on(120, until_ms=200)
    assert (node.disabled(130), node.disabled(200)) == ([KNOWN, NEW], [])
    assert (node.switch_off(140), node.switch_off(150)) == (True, False)
    assert node.disabled(130) == []  # on a node whose clock is behind


def test_enable_all_keeps_individual_disables(node):
    """They may be from before or after the switch."""
    before = node.disable(KNOWN, 50)
    node.switch_on(100)
    after = node.disable(NEW, 150)
    node.switch_off(200)
    assert [node.disable_of(key, 300) for key in (KNOWN, NEW)] == [before, after]


def test_enable_all_ends_the_copy_of_a_concurrent_switch(node):
    """Another node's switch has lost, but one of its copies has won."""
    node.table.put(record_key(KNOWN), replace(node.switch_on(100), node="b"))
    node.switch_off(200)
    assert node.disabled(200) == []


def test_switch_takes_over_from_an_expired_disable(node):
    """The job must not start in the middle of a migration."""
    own, switch = node.disable(KNOWN, 50, until_ms=150), node.switch_on(100)
    assert [node.disable_of(KNOWN, at_ms) for at_ms in (149, 150)] == [own, switch]


@pytest.mark.parametrize("key", [KNOWN, NEW])
@pytest.mark.parametrize(("before_ms", "after_ms"), [(50, 150), (900, 150), (50, 60)])
def test_only_an_enable_after_the_switch_exempts_a_job(node, key, before_ms, after_ms):
    """The clocks of the enabling nodes may be wrong."""
    node.enable(key, before_ms)
    node.switch_on(100)
    assert node.disabled(200) == [KNOWN, NEW]
    node.enable(key, after_ms)
    assert {KNOWN, NEW}.difference(node.disabled(200)) == {key}


@pytest.mark.parametrize("key", [KNOWN, NEW])
@pytest.mark.parametrize(("until_ms", "enabled_ms"), [(None, 200), (200, 300)])
def test_switch_cancels_only_the_late_runs_due_before_its_end(node, key, until_ms, enabled_ms):
    """An enable after its expiry cancels nothing."""
    node.switch_on(100, until_ms)
    node.switch_off(enabled_ms)
    assert [node.was_disabled_since(key, due_ms) for due_ms in (50, 150, 250)] == [True, True, False]


def test_exempt_job_keeps_its_late_run(node):
    """It was enabled when that run was due."""
    node.switch_on(100)
    node.enable(KNOWN, 120)
    node.switch_off(200)
    assert not node.was_disabled_since(KNOWN, 150)


def test_copy_that_0_7_stored_ends_with_its_switch(node):
    """It outlasts neither `enable --all` nor a shorter switch."""
    node.table.put(record_key(KNOWN), node.switch_on(100))
    run_at_once(node.enable_all(150))
    assert node.disabled(150) == []
    node.table.put(record_key(KNOWN), node.switch_on(200))
    node.switch_on(300, until_ms=400)
    assert (node.disabled(399), node.disabled(400)) == ([KNOWN, NEW], [])


@pytest.mark.parametrize("text", ['"nonsense"', '[[100,null,"","root (--all)","a"],true,"newer field"]'])
def test_unreadable_or_newer_switch_applies_until_enable_all(node, text):
    """It may forbid a start."""
    node.switch_table.receive(SharedRecord.create("disabled-all/all", 100, text, pinned=False))
    assert node.disable_of(NEW, 200).is_for_all_jobs
    node.switch_off(200)
    assert node.disabled(200) == []


def test_any_job_is_disabled_only_while_a_disable_or_the_switch_applies(node):
    """The record of an enabled job does not count."""
    node.enable(NEW, 40)
    node.disable(KNOWN, 50, until_ms=100)
    assert (node.has_any(99), node.has_any(100)) == (True, False)
    node.switch_on(100)
    assert node.has_any(100)


@pytest.mark.parametrize(
    ("enabled_ms", "due_ms", "was_disabled"), [(None, 300, True), (200, 200, True), (200, 201, False)]
)
def test_disable_cancels_the_late_runs_due_until_the_enable(node, enabled_ms, due_ms, was_disabled):
    """The enable overwrites the record, so only its version remains as evidence."""
    node.disable(KNOWN, 100)
    if enabled_ms:
        node.enable(KNOWN, enabled_ms)
    assert node.was_disabled_since(KNOWN, due_ms) == was_disabled


@pytest.mark.parametrize(("until_ms", "is_changed"), [(None, True), (150, False)])
def test_enable_all_rewrites_a_copy_without_a_switch_only_if_it_applies(node, until_ms, is_changed):
    """Rewriting an expired one would cancel a run that was missed since."""
    node.now_ms = 100
    node.table.put(record_key(KNOWN), JobDisableRecord(100, until_ms, "", "root" + ALL_JOBS_MARK, "a"))
    assert node.switch_off(200) == node.was_disabled_since(KNOWN, 180) == is_changed
