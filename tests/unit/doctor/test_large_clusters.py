"""The doctor's lists stay short, and its memory small, with hundreds of nodes and thousands of lines."""

import re
from types import SimpleNamespace

import pytest

from leader.cli import doctor
from leader.config.load import from_document
from leader.display.table import format_plain
from leader.doctor import DoctorFinding, FindingSeverity
from leader.doctor.cron.rule import format_line_numbers
from leader.doctor.probe import RedisProbeResult
from leader.election.rules.calls import RawNodeRegistryEntry
from leader.membership.entry import NodeRegistryEntry, encode

FIRST_LINES = "lines 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12 and 1988 more"
URLS = [f"redis://127.0.0.1:{port}" for port in (7001, 7002, 7003)]
CONFIG = from_document({"cluster": "test", "quorum": {"instances": URLS}}, "leader.toml", node="web0")


def probe_results(nodes: int) -> list[RedisProbeResult]:
    """Return the results of three servers with the same registry."""
    text = encode(NodeRegistryEntry("", "0.10.0", 1, 0, "1", contends=True, sees_majority=True))
    entries = tuple(RawNodeRegistryEntry(f"web{number}", 0, text) for number in range(nodes))
    servers = CONFIG.quorum.all_instances
    return [
        RedisProbeResult(server.name, server.name, "default", registrations=entries) for server in servers
    ]


def test_finding_lists_the_first_line_numbers_and_counts_the_others() -> None:
    """A note about all lines would otherwise fill several screens."""
    lines = [SimpleNamespace(number=number) for number in range(1, 2001)]
    assert format_line_numbers(lines) == FIRST_LINES


def line_finding(number: int, remedy: str) -> DoctorFinding:
    """Return the same warning for any line of one crontab."""
    return DoctorFinding(
        FindingSeverity.WARNING, "crontab-x", "fault", "why", remedy, file="app", number=number
    )


def test_terminal_lists_the_first_lines_of_a_repeated_finding() -> None:
    """A pipe still gets each finding."""
    found = [line_finding(number, "do") for number in range(1, 2001)]
    assert any(FIRST_LINES in part.text for part in doctor.format_report(found, [], is_terminal=True))


@pytest.mark.parametrize(
    ("count", "is_terminal", "shown", "omitted"),
    [(12, True, 12, []), (13, True, 12, ["1"]), (2000, True, 12, ["1988"]), (2000, False, 2000, [])],
)
def test_terminal_shows_the_first_corrections_of_a_repeated_finding(
    count, is_terminal, shown, omitted
) -> None:
    """Each line has a correction of its own, so that 2,000 of them would push the verdict off the screen."""
    found = [line_finding(number, f"fix {number}") for number in range(1, count + 1)]
    text = format_plain(*doctor.format_report(found, [], is_terminal=is_terminal))
    assert re.findall(r"do:  fix (\d+)", text) == [str(number) for number in range(1, shown + 1)]
    assert re.findall(r"and (\d+) more; a pipe", text) == omitted


def test_entry_of_a_node_is_decoded_once_for_all_servers() -> None:
    """With 50 elections, each copy takes about 10 kB."""
    registrations = doctor.collect_cluster_facts(CONFIG, probe_results(5)).registrations
    assert (len(registrations), len({id(each.entry) for each in registrations})) == (15, 5)


async def test_list_of_checks_counts_most_other_nodes(monkeypatch) -> None:
    """Their names would push the verdict off the screen."""

    def probe_of(result: RedisProbeResult) -> object:
        async def examine(_timeout_ns: int) -> RedisProbeResult:
            return result

        return SimpleNamespace(examine=examine)

    monkeypatch.setattr(doctor, "make_probes", lambda _: list(map(probe_of, probe_results(200))))
    _, checked, *_ = await doctor.check_cluster(CONFIG, 1000)
    assert checked[-1].endswith(" and 187 more")
