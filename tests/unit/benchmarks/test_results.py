"""The table, page and chart that `make bench` generates from its measurements."""

from dataclasses import replace
from pathlib import Path

from tests.benchmarks.page import page
from tests.benchmarks.plan import STEPS
from tests.benchmarks.published import PUBLISHED_ROWS
from tests.benchmarks.results import (
    DATA,
    FAULT_PAGE,
    HERE,
    PAGE,
    PICTURE,
    Results,
    as_lines,
    load,
    load_step,
    save,
    save_step,
)
from tests.benchmarks.rows import MISSED, OWN, Figure, Row, exit_code, latency_figures
from tests.benchmarks.runs import Run
from tests.benchmarks.stable import lowest_lease
from tests.benchmarks.table import group_by_case, ratios, render_table

CASE = "crash of the leader, lease 2 s, 3 candidates"
HOW = "`kill -9 a | b`"
OURS = Row("failover", CASE, OWN, (Figure("p50", 800.0, "ms", most=1100.0), Figure("of", 4, "times")), HOW)
THEIRS = Row("failover", CASE, "etcd 3.4", (Figure("p50", 2000.0, "ms"),), "`etcdctl lock`")
ABSENT = Row("failover", CASE, "another", (), "absent: apt install another")
SLOW = Row("is_leader", "unpublished", OWN, (Figure("p50", 210.5, "ms", most=150.0),))
CRASHES, IS_LEADER = "failover-lease-2-s", "is-leader"


def run_of(step: str, *, whole: str = "2026-01-02 03:04", quick: bool = False, code: int = 0) -> Run:
    """Build a run of this step."""
    return Run(step, whole, "2026-01-02 03:05", 90.0, 0.25, quick, code, (), "a machine", "versions", 5)


RESULTS = Results((run_of(IS_LEADER), run_of(CRASHES)), (SLOW, OURS, THEIRS, ABSENT))


def save_examples(directory: Path) -> Path:
    """Save the example results in this directory, and return it."""
    save_step(directory, run_of(CRASHES), as_lines((OURS, THEIRS, ABSENT)))
    save_step(directory, run_of(IS_LEADER), as_lines((SLOW,)))
    return directory


def test_peer_ratio_is_relative_to_own_figure_of_same_case() -> None:
    """This project's row and an absent peer have no ratio."""
    assert ratios(RESULTS.rows) == ["", "", "2.50 x", ""]


def test_page_row_shows_peers_and_goal() -> None:
    """An absent peer is named."""
    text = page(RESULTS.runs, RESULTS.rows)
    peers = "etcd 3.4: 2,000 ms; another: absent: apt install another"
    assert f"| 800 ms | {peers} | ≤ 1,100 ms: met |" in text


def test_page_states_common_versions_machine_and_lease_once() -> None:
    """This is the page after one whole run."""
    text = page(RESULTS.runs, RESULTS.rows)
    assert "one commit and one machine:\n\n- Software: versions\n- Machine: a machine\n- Lease: 5 s, " in text
    assert text.count("a machine") == 1


def test_section_without_peers_has_no_column_for_them() -> None:
    """A section without any measurement is left out."""
    row = Row("status", "50 x 200 on a terminal", OWN, (Figure("", 193.0, "ms", most=400),))
    text = page((run_of("status"),), (row,))
    assert "| Measurement | Result | Goal | Samples |" in text
    assert "| 193 ms | ≤ 400 ms: met | 15 |" in text
    assert text.count("\n## ") == 1


def test_narrowly_missed_goal_is_shown_with_more_digits() -> None:
    """Rounded as usual, the result would seem to meet its goal."""
    row = replace(OURS, figures=(Figure("ratio", 1.004, "times etcd", most=1),))
    assert "| 1.004 times etcd | ≤ 1 times etcd: **missed** |" in page(RESULTS.runs, (row,))


def test_page_names_steps_that_were_measured_with_other_versions() -> None:
    """A partial run must not pass older figures off as current."""
    older = replace(run_of(CRASHES), versions="leader 0.1.0")
    text = page((older, run_of(IS_LEADER), run_of("once")), RESULTS.rows)
    assert "one commit" not in text
    assert f"- {CRASHES}: a machine; leader 0.1.0; a 5 s lease" in text
    assert f"- {IS_LEADER}, once: a machine; versions; a 5 s lease" in text


def test_results_page_lists_quick_and_failed_steps() -> None:
    """Their figures are less reliable, or missing."""
    assert "QUICK" not in page(RESULTS.runs, RESULTS.rows)
    lines = page((run_of(CRASHES), run_of(IS_LEADER, quick=True, code=1)), RESULTS.rows).splitlines()
    assert "- Measured with few repetitions (`QUICK=1`): is-leader" in lines
    assert "- Failed, so figures are missing: is-leader" in lines


def test_page_lists_missed_goals_that_have_no_row() -> None:
    """The selection of rows cannot hide a bad result."""
    text = page(RESULTS.runs, RESULTS.rows)
    assert text.endswith("## Other missed goals\n\n- unpublished: p50 210 ms, with a goal of ≤ 150 ms\n")
    assert "Other missed goals" not in page(RESULTS.runs, (OURS,))


def test_every_published_row_has_data() -> None:
    """A renamed step, case or figure would otherwise drop out of the page unnoticed."""
    results = load()
    for entry in PUBLISHED_ROWS:
        assert entry.step in {run.step for run in results.runs}
        (row,) = (row for row in results.rows if (row.case, row.who) == (entry.case, OWN))
        assert entry.figures[0] in {figure.name for figure in row.figures}


def test_page_compares_with_no_earlier_version() -> None:
    """It has today's figures and those of the peers."""
    results = load()
    assert "version 0." not in page(results.runs, results.rows)


def test_rows_are_grouped_by_case_regardless_of_order() -> None:
    """A peer that was measured later is shown beside this project's row."""
    assert group_by_case([OURS, SLOW, THEIRS]) == [OURS, THEIRS, SLOW]


def test_terminal_table_is_aligned_within_each_part() -> None:
    """Each column begins at the same place in all lines of a part."""
    *_, heading, columns, first, second, _ = render_table(RESULTS.rows).splitlines()
    assert heading == "failover"
    assert columns.index("who") == first.index(OWN, len(CASE)) == second.index("etcd")


def test_saved_results_round_trip_and_rerun_replaces_step(tmp_path: Path) -> None:
    """The rows of other steps stay, in the order of the plan."""
    assert load(save_examples(tmp_path)) == RESULTS
    faster = Row("is_leader", "unpublished", OWN, (Figure("p50", 100.0, "ms", most=150.0),))
    save_step(tmp_path, run_of(IS_LEADER), as_lines((faster,)))
    assert load(tmp_path).rows == (faster, OURS, THEIRS, ABSENT)
    assert load(tmp_path / "nowhere") == Results()


def test_saved_step_is_reused_only_for_same_versions_and_machine(tmp_path: Path) -> None:
    """A missed goal is reusable. A failure is not, and a quick run does not replace a full one."""
    here = {"machine": "a machine", "versions": "versions"}
    for code, serves in ((0, True), (MISSED, True), (1, False), (-2, False)):
        save_step(tmp_path, run_of(IS_LEADER, code=code), "")
        found = load_step(tmp_path, IS_LEADER)
        assert found is not None
        assert found[0].serves(quick=False, **here) is serves
    assert not run_of(IS_LEADER, quick=True).serves(quick=False, **here)
    assert not run_of(IS_LEADER).serves(quick=False, machine="a machine", versions="newer")
    assert load_step(tmp_path, CRASHES) is None


def test_chart_has_one_bar_per_measured_contender(tmp_path: Path) -> None:
    """The longest bar fills the width, and an absent peer has none."""
    save(save_examples(tmp_path))
    picture = (tmp_path / PICTURE).read_text()
    assert picture.count("<rect") == 2
    assert 'class="own"' in picture
    assert ">2,000 ms</text>" in picture


def test_committed_page_and_chart_match_the_data(tmp_path: Path) -> None:
    """They are never edited by hand, and do not exist without data."""
    assert (HERE / DATA).exists() == (HERE / PAGE).exists() == (HERE / PICTURE).exists()
    if (HERE / DATA).exists():
        (tmp_path / DATA).symlink_to(HERE / DATA)
        (tmp_path / FAULT_PAGE).write_text((HERE / FAULT_PAGE).read_text())
        save(tmp_path)
        for name in (PAGE, PICTURE, FAULT_PAGE):
            assert (HERE / name).read_text() == (tmp_path / name).read_text()


def test_committed_figures_are_complete() -> None:
    """The page names each step that was measured on another machine or with another version."""
    runs = load(HERE).runs
    assert {run.step for run in runs if run.is_complete and not run.quick} == {step.slug for step in STEPS}


def test_every_published_row_has_a_sample_size() -> None:
    """It is the last column."""
    rows = [line for line in (HERE / PAGE).read_text().splitlines() if line.startswith("| ")]
    assert len(rows) > len(PUBLISHED_ROWS)
    assert [row for row in rows if not row.split("|")[-2].strip()] == []


def test_each_result_file_belongs_to_a_planned_step() -> None:
    """The file of a removed step would never be shown or replaced."""
    slugs = {step.slug for step in STEPS}
    assert len(slugs) == len(STEPS)
    assert {path.name.removesuffix(".jsonl") for path in (HERE / DATA).glob("*")} <= slugs


def test_latency_figures_are_median_p99_max_and_count() -> None:
    """The 99th percentile of 100 values is the second largest. A goal applies to one figure."""
    p50, p99, worst, of = latency_figures([float(value) for value in range(1, 101)], p99=98.0)
    assert (p50.value, p99.value, worst.value, of.value) == (50.5, 99.0, 100.0, 100)
    assert (p50.reached, p99.reached) == (None, False)
    assert exit_code() == 0, "only a row that is recorded counts"


def lost_leadership_rows(burden: str, *lost: int) -> list[Row]:
    """Build rows with the leaderships lost at leases of 1, 2 and 5 s under one load."""
    return [
        Row("load", f"{burden}: lease {lease} s", OWN, (Figure("lost", count, "leaderships"),))
        for lease, count in zip((1, 2, 5), lost, strict=True)
    ]


def test_lowest_stable_lease_has_no_losses_at_or_above_it() -> None:
    """All kinds of load count, except those that were not measured."""
    absent = Row("load", "1 % of packets lost", OWN, (), "absent: a network namespace needs root")
    calm, busy = lost_leadership_rows("disk busy", 0, 0, 0), lost_leadership_rows("cores busy", 3, 0, 0)
    (lowest,) = lowest_lease([*busy, *calm, absent, OURS])
    assert [str(figure) for figure in lowest.figures] == ["lease 2 s"]
    assert lowest.how == "under cores busy, disk busy; tried were 1, 2, 5 s"
    (lowest,) = lowest_lease(lost_leadership_rows("cores busy", 0, 0, 1))
    assert lowest.figures == ()
    assert lowest.how.startswith("none: ")
    assert lowest_lease([absent]) == []
