"""Mutants of each clause of rule R12. `rule` is the promise that each breaks in its scenario."""

from functools import partial

from tests.simulation.mutants import Mutant

LINES = "leader/catch_up/owed_lines.py"
RECORDER = "leader/catch_up/owed_line_recorder.py"
SERVICE = "leader/catch_up/service.py"
ONCE, OWED, CAUGHT_UP = "once", "owed", "caught up"

DeployMutant = partial(Mutant, by_seeds=False, seeds="tests.simulation.deploy_scenarios")

NO_PROOF = DeployMutant(
    "every recorded miss is owed",
    ONCE,
    "job_is_renamed",
    RECORDER,
    "record is not None and record.owes(line, tick_ms)",
    "True",
)
"""The rule of version 0.3."""


DEPLOY_MUTANTS = (
    NO_PROOF,
    DeployMutant("a line has no name", ONCE, "job_is_renamed", LINES, "line.job, ", ""),
    DeployMutant("a line has no schedule", OWED, "job_is_moved", LINES, "*times, ", ""),
    DeployMutant("a line has no guard", OWED, "guard_changes_after_a_miss", LINES, "line.guard, ", ""),
    DeployMutant("a line has no zone", OWED, "hosts_have_different_time_zones", LINES, ", *offsets)", ")"),
    DeployMutant(
        "a new line is dated by its file",
        OWED,
        "machines_are_replaced_from_an_image",
        LINES,
        "OwedLine(revision, now_ms)",
        "OwedLine(revision, now_ms - 10 * MINUTE_MS)",
    ),
    DeployMutant(
        "a line needs no age",
        OWED,
        "line_is_added_within_the_minute_before_its_time",
        LINES,
        " - MIN_LINE_AGE_MS",
        "",
    ),
    DeployMutant(
        "a leader keeps a line that it lacks",
        OWED,
        "line_is_commented_out_while_a_node_is_down",
        LINES,
        "keys() == scanned",
        "keys() >= scanned",
    ),
    DeployMutant(
        "a failed scan erases nothing",
        ONCE,
        "job_is_renamed_while_scans_fail",
        LINES,
        " if inventory.are_lines_reliable else ()",
        "",
    ),
    DeployMutant(
        "a merge undoes an erasure",
        ONCE,
        "node_returns_with_an_old_crontab",
        LINES,
        "elif entry.added > opposite.revision:",
        "else:",
    ),
    DeployMutant(
        "a new leader writes only changes",
        ONCE,
        "leader_has_not_heard_of_an_addition",
        LINES,
        "term <= self.revision.term and ",
        "",
    ),
    DeployMutant(
        "any change renews all lines",
        CAUGHT_UP,
        "another_line_changes",
        LINES,
        "self.lines.get(key, new_entry)",
        "new_entry",
    ),
    DeployMutant(
        "a node reports on a run that was not owed",
        ONCE,
        "node_returns_and_misses_the_erasure",
        SERVICE,
        "self._planner.is_owed_by_any_line(key)",
        "True",
    ),
    DeployMutant(
        "a leader records only at heartbeats",
        ONCE,
        "leadership_is_shorter_than_a_heartbeat",
        RECORDER,
        'event["event"] == "gained"',
        "False",
    ),
    DeployMutant(
        "a former leader's scan ends unrecorded",
        ONCE,
        "leader_hands_over_before_it_notices_an_edit",
        RECORDER,
        "return self._with_former_leaders_scan(election, record, scanned)",
        "return record",
    ),
    DeployMutant(
        "the last leader ignores edits during an outage",
        OWED,
        "line_is_commented_out_during_an_outage",
        RECORDER,
        "scanned & record.lines.keys()",
        "record.lines.keys()",
    ),
    DeployMutant(
        "a clock step corrects no date",
        OWED,
        "line_is_recorded_by_a_clock_that_is_behind",
        RECORDER,
        "abs(step_ms) >= DEFAULT_GAP_MS",
        "False",
    ),
    DeployMutant(
        "a live older candidate erases nothing",
        ONCE,
        "older_leader_is_upgraded_after_its_run",
        RECORDER,
        "older and not self._cluster.alive().isdisjoint(older)",
        "False",
    ),
    DeployMutant(
        "a dead older candidate erases nothing",
        ONCE,
        "older_node_leads_while_the_others_are_off",
        RECORDER,
        "entry.since_ms > seen_ms",
        "True",
    ),
    DeployMutant(
        "a leader decides before its first scan",
        CAUGHT_UP,
        "leader_wins_before_its_first_scan_has_ended",
        RECORDER,
        "None if inventory is None else ",
        "",
    ),
    DeployMutant(
        "a leader decides before it has read the record",
        CAUGHT_UP,
        "new_machine_wins_before_it_has_read_the_record",
        RECORDER,
        "not leadership.synced.is_set()",
        "False",
    ),
)
