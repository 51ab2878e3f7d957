"""Snapshots of `leader status` in each situation, at three widths and piped.

`LEADER_TEST_REWRITE=1` records them again; review the diff before you commit it.
"""

import os
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from leader.base.snapshot import ClusterStatusView
from leader.display.election import election_report
from leader.display.status_screen import piped_status, terminal_status
from leader.display.table import OutputPart
from leader.problems.verdict import Verdict
from tests.support.derived import report_from_status
from tests.unit.display import examples
from tests.unit.display.examples import CLUSTER, DEFAULT, PAST
from tests.unit.display.rendering import render

SNAPSHOTS = Path(__file__).parent / "snapshots"
WIDTHS = (60, 80, 160, None)
LEADING = replace(PAST[0], election="reports", node="web-2")


def status(view: ClusterStatusView, width: int | None) -> list[OutputPart]:
    """Build `leader status` for a terminal, or for a pipe if there is no width."""
    verdict = Verdict(view, report_from_status(view, (), (), 0))
    return terminal_status(verdict, (), None, size=(width, 24)) if width else piped_status(verdict, (), None)


PAGES: dict[str, Callable[[int | None], list[OutputPart]]] = {
    "healthy": lambda width: status(examples.HEALTHY, width),
    "instance-down": lambda width: status(CLUSTER, width),
    "no-majority": lambda width: status(examples.NO_MAJORITY, width),
    "paused": lambda width: status(examples.PAUSED, width),
    "unfit": lambda width: status(examples.UNFIT, width),
    "nobody-leads": lambda width: status(examples.VACANT, width),
    "fifty-elections": lambda width: status(examples.large(50, 20), width),
    "explained-candidate": lambda _width: election_report(CLUSTER, DEFAULT, PAST),
    "explained-leader": lambda _width: election_report(
        examples.HEALTHY, examples.HEALTHY.elections[2], [LEADING]
    ),
    "explained-paused": lambda _width: election_report(examples.PAUSED, examples.PAUSED.elections[0], PAST),
    "explained-no-majority": lambda _width: election_report(
        examples.NO_MAJORITY, examples.NO_MAJORITY.elections[0]
    ),
}


@pytest.mark.parametrize("name", PAGES)
def test_status_output_matches_snapshot(name: str) -> None:
    """No line exceeds the width."""
    path = SNAPSHOTS / f"{name}.txt"
    text = ""
    for width in WIDTHS:
        page = render(*PAGES[name](width), width=width)
        assert width is None or all(len(line) <= width for line in page.splitlines())
        text += f"=== {f'{width} columns' if width else 'piped'}\n\n{page}\n"
    if os.environ.get("LEADER_TEST_REWRITE"):
        path.write_text(text)
    assert text == path.read_text()


def test_every_snapshot_file_belongs_to_a_page() -> None:
    """A removed page must not leave its snapshot behind."""
    assert {path.stem for path in SNAPSHOTS.glob("*.txt")} == set(PAGES)
