"""The corrected line that is suggested for an `is-leader` line that only asks."""

from dataclasses import replace

import pytest

from leader.jobs.crontab.claiming_command import claiming_entry
from leader.jobs.crontab.inventory_lines import inventory_lines
from leader.model.schedule import UTC
from tests.unit.jobs.crontab.parsed_lines import HOST, parse_command

G, OWN = "leader is-leader", "/opt/bin/leader is-leader"


def corrected(command: str, host=HOST) -> str | None:
    """Return the suggested command, if any."""
    crontab, line = parse_command(command, host=host)
    reason = next(inventory_lines(crontab, line, UTC))[1].ask_reason
    entry = claiming_entry(crontab, line, reason)
    return entry and entry.line.removeprefix("@daily root ")


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (f"{G} && job &", f"{G} && job"),
        (f"{G} && job & # note", f"{G} && job # note"),
        (f"sleep 9 && {G} db && job >log # note", f"{G} db && sleep 9 && job >log # note"),
        (f"sleep 9; {G} && job &", f"{G} && {{ sleep 9; job; }}"),
        (f"sleep 9; {G} && a && b %input", f"{G} && {{ sleep 9; a && b; }} %input"),
        (rf"mountpoint x && {G} && date +\%F", rf"{G} && mountpoint x && date +\%F"),
        (f"{G} --timeout 5s && job", f"{G} && job"),
        (f". /srv/env; sleep 9; {G} && job", f"{OWN} && {{ . /srv/env; sleep 9; job; }}"),
    ],
)
def test_guard_is_moved_to_the_start(command, expected):
    """After a change of PATH, only the full path is certain to be found at the start."""
    assert corrected(command) == expected


@pytest.mark.parametrize(
    "command",
    [
        f"{G} && job",
        f"{G} && a; b",
        f"{G} || exit 0; job &",
        f"timeout 5 {G} && job",
        f"{G} --for 5s && job",
        f"{G} --socket /run/other.sock && job",
        f"sleep 9; export LEADER_SOCKET=/run/other.sock; {G} && job",
        f"sleep 9; {G} && job && leader status",
        f"{G} && job && leader status &",
        f"sleep 9; {G} && date +%F",
        f"sleep 9; {G} && echo \N{LEFT DOUBLE QUOTATION MARK}a\N{RIGHT DOUBLE QUOTATION MARK}",
    ],
)
def test_nothing_is_suggested_if_the_job_or_the_answer_could_change(command):
    """A line that claims needs no correction either."""
    assert corrected(command) is None


def test_wrapper_is_replaced_by_the_own_command():
    """If that is a wrapper too, nothing helps."""
    wrapped = replace(HOST, is_other_command=lambda paths, _user: HOST.program not in paths)
    assert corrected(f"{G} && job", wrapped) == f"{OWN} && job"
    assert corrected(f"{G} && job", replace(HOST, is_other_command=lambda *_: True)) is None
