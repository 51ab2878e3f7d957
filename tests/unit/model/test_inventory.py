"""Due times, the conditions for "surely due", and the validation of published inventories."""

import json
import random
import re
from dataclasses import asdict, replace
from datetime import UTC, datetime
from random import Random

import pytest

from leader.base.durations import DAY_MS, HOUR_MS, MINUTE_MS
from leader.base.steps import run_at_once
from leader.http_server.http import json_line
from leader.jobs.inventory.routes import inventory_document
from leader.jobs.inventory.wire import decode_inventory, encode_inventory
from leader.membership.cron_fields import read_cron_status
from leader.model.inventory import CronGuardCommand, CrontabInventory, CrontabIssue, GuardedCrontabLine
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus
from leader.model.schedule import Schedule, TimeZone
from tests.support.schemas import check

SPRING, AUTUMN = 88 * DAY_MS + HOUR_MS, 298 * DAY_MS + HOUR_MS
BERLIN = TimeZone("Europe/Berlin", HOUR_MS, ((SPRING, 2 * HOUR_MS), (AUTUMN, HOUR_MS)))
LINE = GuardedCrontabLine("job")
NODE = NodeCronSnapshot("a", NodeCronStatus("digest"), CrontabInventory((LINE,)))


def test_due_times_match_a_check_of_every_minute() -> None:
    """Random schedules are compared across both changes of offset and the ends of months."""
    random = Random(1)
    for _ in range(40):
        masks = [random.getrandbits(bits) | random.getrandbits(bits) for bits in (60, 24, 32, 13, 7)]
        schedule = Schedule("", *masks, matches_either_day=random.random() < 0.5)
        after = random.choice((SPRING, AUTUMN, 59 * DAY_MS)) - random.randrange(1440) * MINUTE_MS
        expected = []
        for at in range(after + MINUTE_MS, after + 2 * DAY_MS + 1, MINUTE_MS):
            local = datetime.fromtimestamp((at + BERLIN.offset_at(at)) / 1000, UTC)
            values = local.minute, local.hour, local.day, local.month, local.isoweekday() % 7
            minute, hour, day, month, weekday = (mask >> n & 1 for mask, n in zip(masks, values, strict=True))
            if minute and hour and month and (any if schedule.matches_either_day else all)((day, weekday)):
                expected.append(at)
        assert list(schedule.due_times(BERLIN, after, after + 2 * DAY_MS)) == expected


def test_fixed_time_job_runs_once_across_daylight_saving_changes() -> None:
    """02:30 is made up at 03:00 in spring, and not repeated in autumn."""
    line = replace(LINE, zone=BERLIN, schedule=Schedule("30 2 * * *", 1 << 30, 1 << 2, adjusts_for_dst=True))
    assert list(line.due_times(SPRING - HOUR_MS, SPRING + HOUR_MS)) == [SPRING]
    assert list(line.due_times(AUTUMN - HOUR_MS, AUTUMN + HOUR_MS)) == [AUTUMN - 30 * MINUTE_MS]
    assert line.next_run_ms(AUTUMN + MINUTE_MS) == AUTUMN + DAY_MS + 30 * MINUTE_MS


def test_time_zones_are_compared_by_their_offsets() -> None:
    """Lagos and Berlin agree only in winter."""
    assert BERLIN.agrees_with(replace(BERLIN, name="Europe/Paris"), 0)
    assert not BERLIN.agrees_with(TimeZone("Africa/Lagos", HOUR_MS), 0)


@pytest.mark.parametrize(
    ("node", "line", "is_due"),
    [
        (NODE, LINE, True),
        (replace(NODE, status=NodeCronStatus(changed_ms=SPRING - MINUTE_MS)), LINE, True),
        (replace(NODE, status=NodeCronStatus(changed_ms=SPRING - MINUTE_MS + 1)), LINE, False),
        (replace(NODE, status=NodeCronStatus(clock_stepped_ms=SPRING - 3 * HOUR_MS - 1)), LINE, True),
        (replace(NODE, status=NodeCronStatus(clock_stepped_ms=SPRING - 3 * HOUR_MS)), LINE, False),
        (replace(NODE, status=NodeCronStatus(clock_stepped_ms=SPRING + DAY_MS)), LINE, False),
        (replace(NODE, status=NodeCronStatus(is_stale=True)), LINE, False),
        (replace(NODE, inventory=None), LINE, False),
        (replace(NODE, inventory=CrontabInventory(scan_errors=(CrontabIssue("unreadable"),))), LINE, True),
        *(
            (replace(NODE, inventory=CrontabInventory(scan_errors=(CrontabIssue(code),))), LINE, False)
            for code in ("scan-failed", "unknown-scheduler", "from-a-later-version")
        ),
        (replace(NODE, inventory=CrontabInventory(skips_running_lines=True)), LINE, False),
        (NODE, replace(LINE, zone=BERLIN), False),
        (NODE, replace(LINE, may_claim=False), False),
        (NODE, replace(LINE, is_predictable=False), False),
    ],
)
def test_line_is_surely_due_only_if_no_condition_is_in_doubt(
    node: NodeCronSnapshot, line: GuardedCrontabLine, *, is_due: bool
) -> None:
    """Any single doubt is enough."""
    assert list(node.surely_due_times(line, SPRING - 1, SPRING, is_running=True)) == [SPRING] * is_due


@pytest.mark.parametrize(
    ("steps", "doubtful_hours"),
    [
        pytest.param([(10.5, 10.502)], [], id="a few seconds"),
        pytest.param([(10.5, 10.52)], [11, 12, 13], id="a minute"),
        pytest.param([(4.5, 10.5)], range(5, 14), id="forward"),
        pytest.param([(20.5, 10.5)], [11, 12, 13], id="backward"),
        pytest.param([(4.5, 10.5), (11.5, 11.52)], range(5, 15), id="two in a row"),
        pytest.param([(4.5, 20.5), (20.6, 4.6)], [5, 6, 7], id="forward and back"),
    ],
)
def test_clock_step_excludes_only_nearby_runs(steps: list[tuple[float, float]], doubtful_hours) -> None:
    """The line is due every hour. Each step is a pair of hours, and passes through the registry's format."""
    status = NodeCronStatus()
    for from_hour, to_hour in steps:
        status = status.with_clock_step(int(from_hour * HOUR_MS), int(to_hour * HOUR_MS))
    node = replace(NODE, status=read_cron_status(asdict(status)))
    due = node.surely_due_times(replace(LINE, schedule=Schedule("0 * * * *", minutes=1)), 0, DAY_MS)
    assert [at // HOUR_MS for at in due] == [hour for hour in range(1, 25) if hour not in doubtful_hours]


@pytest.mark.parametrize(
    ("from_s", "to_s", "is_due"),
    [(60, 160, True), (59, 159, False), (120, 20, True), (120, -1, False), (59, 9, False)],
)
def test_run_before_a_clock_step_stays_due_unless_its_call_may_be_affected(from_s, to_s, is_due) -> None:
    """The times count from the run. Its call may take a minute, and a step back may repeat its time."""
    status = NodeCronStatus().with_clock_step(DAY_MS + from_s * 1000, DAY_MS + to_s * 1000)
    assert bool(status.periods_without_clock_step(DAY_MS - 1, DAY_MS)) == is_due


def test_crontab_change_delays_surely_due_only_for_new_lines() -> None:
    """Frequent changes to other lines do not hide a missed run."""
    node = NODE.updated(
        NodeCronStatus(changed_ms=SPRING),
        CrontabInventory((GuardedCrontabLine("new"), replace(LINE, number=2))),
    )
    assert [list(node.surely_due_times(line, SPRING - 1, SPRING)) for line in node.lines()] == [[], [SPRING]]


@pytest.mark.parametrize(
    "value", ["null", "-1", "1e999", "9" * 30, "[]", "{}", r'"\u001b\ud800"', "[" * 2000], ids=len
)
def test_damaged_inventory_is_rejected_or_harmless(value: str) -> None:
    """Each value of a valid encoding is replaced in turn."""
    text = encode_inventory(
        CrontabInventory((replace(LINE, zone=BERLIN),), BERLIN, (CrontabIssue("malformed"),))
    )
    for token in re.finditer(r'"[^"]*"|\w+', text):
        if inventory := decode_inventory(text[: token.start()] + value + text[token.end() :]):
            body = json_line(
                run_at_once(inventory_document("a", {"a": replace(NODE, inventory=inventory)}, SPRING))
            )
            assert rb"\u" not in body
            check(json.loads(body), "inventory")


def test_possibly_due_filter_keeps_every_due_line():
    """Random periods around a clock change, in zones with whole and fractional hours."""
    rng, due_count, kept_count = random.Random(1), 0, 0
    for _ in range(500):
        offset_ms, shift_ms = rng.randrange(-48, 48) * 15 * MINUTE_MS, rng.choice((-HOUR_MS, HOUR_MS))
        zone = TimeZone("", offset_ms, ((3 * DAY_MS, offset_ms + shift_ms),))
        schedules = (Schedule("", rng.getrandbits(60), 1 << hour, adjusts_for_dst=True) for hour in range(24))
        lines = tuple(GuardedCrontabLine("job", schedule=schedule, zone=zone) for schedule in schedules)
        after_ms = 3 * DAY_MS + rng.randrange(-9, 9) * 15 * MINUTE_MS - rng.randrange(2)
        period = after_ms, after_ms + rng.choice((-HOUR_MS, 1, MINUTE_MS, 50 * MINUTE_MS, 2 * DAY_MS))
        kept = set(
            NodeCronSnapshot("a", inventory=CrontabInventory(lines)).possibly_due_lines("default", *period)
        )
        due = {line for line in lines if any(line.due_times(*period))}
        assert due <= kept
        due_count, kept_count = due_count + len(due), kept_count + len(kept)
    assert kept_count < 2 * due_count


def test_possibly_due_filter_omits_personal_lines_and_those_that_only_ask():
    """Otherwise any user's line could delay a hand-over, or raise the alert about a missed run."""
    system = GuardedCrontabLine(
        "system",
        guard=CronGuardCommand.IS_LEADER,
        schedule=Schedule("* * * * *", 2**60 - 1, 2**24 - 1),
        file="/etc/cron.d/app",
        may_claim=False,
        is_claiming=True,
    )
    personal = replace(system, job="personal", file="/var/spool/cron/crontabs/guest")
    asking = replace(system, job="asking", is_claiming=False)
    node = NodeCronSnapshot("a", inventory=CrontabInventory((system, personal, asking)))
    assert list(node.possibly_due_lines("default", 0, MINUTE_MS)) == [system]


@pytest.mark.parametrize(
    ("steps", "is_large"),
    [
        ([(0, 44_999, 0)], False),
        ([(0, -45_000, 0)], True),
        ([(0, 0, 45_000)], True),
        ([(0, 30_000, 0), (HOUR_MS, -15_000, 0)], True),
        ([(0, 30_000, 0), (4 * HOUR_MS, 30_000, 0)], False),
    ],
)
def test_clock_steps_disturb_cron_once_they_total_45_seconds(steps: list, *, is_large: bool) -> None:
    """Each step has a time, a size and the length of a suspend before it. All are noted for data epochs."""
    status = NodeCronStatus()
    for at_ms, size_ms, suspended_ms in steps:
        status = status.with_clock_step(SPRING + at_ms, SPRING + at_ms + size_ms, suspended_ms)
    now_ms = SPRING + at_ms + size_ms
    assert status.any_step_ms == now_ms
    assert (status.periods_without_clock_step(now_ms, now_ms + 1) == []) == is_large
