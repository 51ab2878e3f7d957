"""Snapshots of `leader status` in each situation, at three widths and piped.

`LEADER_TEST_REWRITE=1` records them again; review the diff before you commit it.
"""

import os
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from leader.tui.election import election_report
from leader.tui.status import status_report
from leader.tui.table import OutputPart
from tests.unit.tui import examples
from tests.unit.tui.examples import CLUSTER, DEFAULT, PAST
from tests.unit.tui.rendering import render

SNAPSHOTS = Path(__file__).parent / "snapshots"
WIDTHS = (60, 80, 160, None)
LEADING = replace(PAST[0], election="reports", node="web-2")
PAGES: dict[str, Callable[[], list[OutputPart]]] = {
    "healthy": lambda: status_report(examples.HEALTHY),
    "instance-down": lambda: status_report(CLUSTER),
    "no-majority": lambda: status_report(examples.NO_MAJORITY),
    "paused": lambda: status_report(examples.PAUSED),
    "unfit": lambda: status_report(examples.UNFIT),
    "nobody-leads": lambda: status_report(examples.VACANT),
    "fifty-elections": lambda: status_report(examples.large(50, 20)),
    "explained-candidate": lambda: election_report(CLUSTER, DEFAULT, PAST),
    "explained-leader": lambda: election_report(examples.HEALTHY, examples.HEALTHY.elections[2], [LEADING]),
    "explained-paused": lambda: election_report(examples.PAUSED, examples.PAUSED.elections[0], PAST),
    "explained-no-majority": lambda: election_report(examples.NO_MAJORITY, examples.NO_MAJORITY.elections[0]),
}


@pytest.mark.parametrize("name", PAGES)
def test_status_output_matches_snapshot(name: str) -> None:
    """No line exceeds the width."""
    path, parts = SNAPSHOTS / f"{name}.txt", PAGES[name]()
    text = ""
    for width in WIDTHS:
        page = render(*parts, width=width)
        assert width is None or all(len(line) <= width for line in page.splitlines())
        text += f"=== {f'{width} columns' if width else 'piped'}\n\n{page}\n"
    if os.environ.get("LEADER_TEST_REWRITE"):
        path.write_text(text)
    assert text == path.read_text()


def test_every_snapshot_file_belongs_to_a_page() -> None:
    """A removed page must not leave its snapshot behind."""
    assert {path.stem for path in SNAPSHOTS.glob("*.txt")} == set(PAGES)
