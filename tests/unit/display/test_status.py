"""The output of `leader status` in the situations that have no snapshot in `test_snapshots.py`."""

from dataclasses import replace

from leader.base.snapshot import ClusterStatusView, ElectionView
from leader.display.election import election_report
from leader.display.status import MAX_SILENT_ROWS, status_report
from leader.display.table import format_plain
from tests.unit.display.examples import CLUSTER, DEFAULT, PAST, PAUSE, REPORTS, node


def status_text(view: ClusterStatusView = CLUSTER) -> str:
    """Render the cluster status as plain text."""
    return format_plain(*status_report(view))


def election_text(election: ElectionView, view: ClusterStatusView = CLUSTER) -> str:
    """Render one election's details as plain text."""
    return format_plain(*election_report(view, election, PAST))


def row(text: str, first: str) -> list[str]:
    """Return the cells of the first row that starts with `first`. Two spaces separate cells."""
    line = next(line for line in text.splitlines() if line.split("  ")[0] == first)
    return [column.strip() for column in line.split("  ") if column.strip()]


def test_status_reports_clock_skew_between_live_nodes() -> None:
    """The current clock of a node that is gone is unknown."""
    first, second, *others = CLUSTER.nodes
    ahead = replace(second, ahead_s=62, seen_ms_ago=0)
    view = replace(CLUSTER, nodes=(replace(first, ahead_s=0, seen_ms_ago=0), ahead, *others))
    warning = f"the clock of {second.name} is 62 s ahead of that of {first.name}: "
    assert warning in format_plain(*status_report(view))
    gone = replace(view, nodes=(view.nodes[0], replace(ahead, seen_ms_ago=view.lease_ms)))
    assert warning not in format_plain(*status_report(gone))


def test_status_verdict_names_leaderless_elections() -> None:
    """The first few are named, and the rest are counted."""
    vacant = tuple(replace(REPORTS, election=name) for name in "abcde")
    assert "1 to spare; nobody leads reports" in status_text().splitlines()[1]
    assert (
        status_text(replace(CLUSTER, elections=vacant)).splitlines()[1].endswith("leads a, b, c and 2 more")
    )


def test_status_header_shows_pause_of_this_node() -> None:
    """It gives the reason, user, start, remaining time and how to resume."""
    sentence = (
        "this node, web-2, was paused by root at 2026-11-25T07:30:00Z "
        "for 22m more, or until `leader resume`: kernel upgrade"
    )
    assert status_text(replace(CLUSTER, pause=PAUSE)).splitlines()[2] == sentence
    endless = status_text(replace(CLUSTER, pause=replace(PAUSE, remaining_ms=None, reason=""))).splitlines()[
        2
    ]
    assert endless.endswith("07:30:00Z until `leader resume`")


def test_node_row_counts_led_elections_and_marks_observers() -> None:
    """The count comes first, so that it survives truncation."""
    many = replace(node("web-9", "holder"), roles={"a": "holder", "b": "candidate", "c": "holder"})
    none = replace(node("web-8", "observer"), priority={})
    text = status_text(replace(CLUSTER, nodes=(none, many)))
    assert row(text, "web-9")[1] == "2: a, c"
    assert row(text, "web-8")[1:4] == ["observer", "ready", "-"]


def test_node_row_shows_state_and_reason_that_prevent_leading() -> None:
    """The most important of paused, unfit, cut off and silent is shown."""
    good = node("web-9", "candidate")
    for bad, state in (
        (replace(good, paused=True, fit=False, reason="by root: upgrade"), "paused"),
        (replace(good, fit=False, sees_majority=False, reason="disk full"), "unfit"),
        (replace(good, sees_majority=False), "cut off"),
        (replace(good, seen_ms_ago=CLUSTER.lease_ms), "silent"),
    ):
        shown = row(status_text(replace(CLUSTER, nodes=(bad,))), "web-9")
        assert (shown[2], shown[-1]) == (state, bad.reason or "-")


def test_node_table_lists_only_the_most_recently_seen_silent_nodes() -> None:
    """The last row counts the others."""
    live = CLUSTER.nodes[0]
    dead = [replace(live, name=f"x{n:02}", seen_ms_ago=9_000_000 - n) for n in range(MAX_SILENT_ROWS + 2)]
    text = status_text(replace(CLUSTER, nodes=(*dead, live)))
    assert [each.name for each in (*dead, live) if f"\n{each.name} " not in text] == ["x00", "x01"]
    assert row(text, "2 more")[-1] == "`leader status --json` lists them"


def test_unmeasured_vitals_are_shown_as_dashes() -> None:
    """A node without health checks measures none."""
    unknown = replace(node("web-9", "candidate"), vitals=None)
    assert row(status_text(replace(CLUSTER, nodes=(unknown,))), "web-9")[-4:] == ["-", "-", "-", "-"]


def test_status_omits_node_table_without_nodes() -> None:
    """A registry that could not be read yet is not shown as an empty table."""
    assert "\nNODE " not in status_text(replace(CLUSTER, nodes=()))


def test_election_details_rank_candidates_and_explain_ineligibility() -> None:
    """The order is that in which they would claim a vacant election: by priority, then by hash."""
    others = (
        node("web-1", "holder"),
        replace(node("best", "candidate", 200), paused=True, reason="by root: upgrade"),
        replace(node("hot", "candidate", 90), fit=False, reason="load 9.0 per CPU"),
        replace(node("cut", "candidate", 80), sees_majority=False),
        replace(node("gone", "candidate", 70), seen_ms_ago=12_000),
        node("next", "candidate", 60),
        node("sees", "observer", 0),
    )
    text = election_text(DEFAULT, replace(CLUSTER, nodes=others))
    table = text[text.index("RANK") :].splitlines()
    assert [row("\n".join(table), str(place))[1:] for place in range(1, 8)] == [
        ["best", "200", "900ms ago", "no", "paused by root: upgrade"],
        ["web-1", "100", "900ms ago", "leads", "-"],
        ["hot", "90", "900ms ago", "no", "unhealthy: load 9.0 per CPU"],
        ["cut", "80", "900ms ago", "no", "it cannot reach a majority of the Redis servers"],
        ["gone", "70", "12s ago", "no", "not seen for 12s, longer than a lease"],
        ["next", "60", "900ms ago", "yes", "-"],
        ["sees", "0", "900ms ago", "no", "it only observes: its priority is 0"],
    ]


def test_election_details_omit_takeover_on_observer() -> None:
    """An observer never takes over."""
    assert "take over" not in election_text(REPORTS)
    assert election_text(REPORTS).startswith("election reports: nobody leads\n")


def test_candidate_table_gives_no_obstacle_for_an_unfit_node_that_still_leads() -> None:
    """Of a leader's remarks, only a fault of its cron is shown there."""
    leader = replace(node("web-1", "holder"), fit=False, reason="load 9.0 per CPU")
    text = election_text(DEFAULT, replace(CLUSTER, nodes=(leader,)))
    assert row(text[text.index("RANK") :], "1")[-2:] == ["leads", "-"]
