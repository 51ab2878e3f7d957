"""The demo's display."""

from dataclasses import replace

from rich.console import Console

from leader.admin.demo.live import RECENT_TICKS
from leader.display.demo import (
    DemoDisplayFrame,
    DemoNodeRow,
    DemoRedisServerState,
    DemoResultRow,
    DemoRunTotals,
    DemoTick,
    render_frame,
    result_table,
)
from leader.display.table import format_plain

VIEW = DemoDisplayFrame(
    headline="leader demo",
    lease_ms=2000,
    nodes=[DemoNodeRow("node-1", "candidate", 41, 0), DemoNodeRow("node-2", "holder", 42, 1000)],
    instances=[DemoRedisServerState("a", "up", "node-2"), DemoRedisServerState("b", "killed", "")],
    totals=DemoRunTotals(due=25, ran_once=2, waiting=1, lost=21, ran_twice=1),
    recent=[
        *map(DemoTick, (["node-1"], ["node-2"], ["node-1", "node-2"])),
        DemoTick([], has_active_call=True),
        *[DemoTick([])] * (RECENT_TICKS - 4),
    ],
    chapter="one instance killed",
    events=[f"event {number}" for number in range(20)],
)


def rendered_lines(view: DemoDisplayFrame = VIEW, width: int = 1000) -> list[str]:
    """Render a frame and return its lines."""
    console = Console(width=width, color_system=None, force_terminal=True)
    with console.capture() as capture:
        console.print(render_frame(view))
    return [line.rstrip() for line in capture.get().splitlines()]


def test_demo_shows_leader_with_term_and_remaining_lease() -> None:
    """The lease is shown as a number and as a bar."""
    (line,) = (line for line in rendered_lines() if line.startswith("node-2"))
    assert line.split() == ["node-2", "leads", "42", "1.0s", "##########"]


def test_demo_shows_node_without_agent_as_down() -> None:
    """Such a node has no role."""
    down = replace(VIEW, nodes=[DemoNodeRow("node-1", "", 0, 0)], recent=[])
    (line,) = (line for line in rendered_lines(down) if line.startswith("node-1"))
    assert line.split()[:2] == ["node-1", "down"]


def test_demo_shows_counts_and_one_character_per_run() -> None:
    """It is the node's number, an exclamation mark for several, a tilde while it waits, or x if lost."""
    rows = [line.split() for line in rendered_lines()]
    assert ["25", "2", "1", "21", "1", "12!~" + "x" * 21] in rows


def test_demo_shows_redis_servers_with_state_and_record() -> None:
    """Each server has one column."""
    start = next(number for number, line in enumerate(rendered_lines()) if line.startswith("REDIS SERVER"))
    assert [line.split() for line in rendered_lines()[start : start + 3]] == [
        ["REDIS", "SERVER", "a", "b"],
        ["STATE", "up", "killed"],
        ["VOTES", "FOR", "node-2", "-"],
    ]


def test_demo_fits_80x24_terminal() -> None:
    """With three nodes, the latest events are shown, truncated rather than wrapped."""
    long = replace(VIEW, nodes=[VIEW.nodes[0], *VIEW.nodes], events=["x" * 200] * 19 + ["the end"])
    lines = rendered_lines(long, 80)
    assert len(lines) <= 24
    assert lines[-1].startswith("the end")


def test_demo_event_uses_full_terminal_width() -> None:
    """An event that fits is not truncated."""
    assert rendered_lines(replace(VIEW, events=["x" * 119]), 120)[-1] == "x" * 119


def test_demo_result_table_marks_failed_checks() -> None:
    """Each check has its measured and allowed value."""
    lines = [DemoResultRow("a", "1 ms", "2 ms", passed=True), DemoResultRow("b", "", "", passed=False)]
    assert [line.split() for line in format_plain(result_table(lines)).splitlines()[1:]] == [
        ["a", "1", "ms", "2", "ms", "ok"],
        ["b", "-", "-", "failed"],
    ]
