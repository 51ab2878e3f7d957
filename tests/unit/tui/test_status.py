"""The output of `leader status` for a status view."""

from dataclasses import replace

from leader.base.snapshot import ClusterStatusView, ElectionView
from leader.tui.election import election_report
from leader.tui.status import status_report
from leader.tui.table import format_plain
from tests.unit.tui.examples import CLUSTER, DEFAULT, LED, PAST, PAUSE, REPORTS, node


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


def test_status_header_shows_cluster_node_and_fault_tolerance() -> None:
    """An on-call engineer needs these first."""
    first, second, *_ = status_text(replace(CLUSTER, elections=(DEFAULT,))).splitlines()
    assert first == "cluster prod, node web-2: lease 10s, generation 3, leader 0.1.0"
    assert second == "4 of 5 instances answer; 1 more may fail"


def test_status_verdict_names_leaderless_elections() -> None:
    """The first few are named, and the rest are counted."""
    vacant = tuple(replace(REPORTS, election=name) for name in "abcde")
    assert "1 more may fail; nobody leads reports" in status_text().splitlines()[1]
    assert (
        status_text(replace(CLUSTER, elections=vacant)).splitlines()[1].endswith("leads a, b, c and 2 more")
    )


def test_status_header_shows_pause_of_this_node() -> None:
    """It gives the reason, user, start, remaining time and how to resume."""
    sentence = (
        "this node, web-2, was paused by uid 0, pid 4711 at 2026-11-25T07:30:00Z "
        "for 22m more, or until `leader resume`: kernel upgrade"
    )
    assert status_text(replace(CLUSTER, pause=PAUSE)).splitlines()[2] == sentence
    endless = status_text(replace(CLUSTER, pause=replace(PAUSE, remaining_ms=None, reason=""))).splitlines()[
        2
    ]
    assert endless.endswith("07:30:00Z until `leader resume`")


def test_election_row_shows_leader_term_and_reason_for_not_leading() -> None:
    """If another node leads, the reason does not repeat that."""
    assert row(status_text(), "default") == [
        "default", "web-1", "1790000000000", "candidate", "3m12s", "-", "-",
    ]  # fmt: skip
    assert row(status_text(), "reports")[1] == "nobody"
    assert row(status_text(), "reports")[-1] == "this node only observes: its priority is 0"


def test_election_row_shows_remaining_lease_on_leader() -> None:
    """Only the holder knows how long its lease is valid."""
    text = status_text(replace(CLUSTER, elections=(LED,)))
    assert row(text, "default") == ["default", "web-2", "1790000000000", "holder", "3m12s", "8.2s", "-"]


def test_instance_row_shows_vote_latency_and_server_version() -> None:
    """The latencies are the median and the 99th percentile."""
    assert row(status_text(), "a") == ["a", "yes", "0.42ms", "1.20ms", "120ms ago", "Valkey 9.1.2", "-"]


def test_unreachable_instance_row_shows_remedy() -> None:
    """The problem's message is not truncated."""
    assert row(status_text(), "e")[1] == "no"
    assert row(status_text(), "e")[-1] == (
        "instance e does not answer at e:6379: start it, or mend the network between"
    )


def test_node_row_shows_led_elections_priority_vitals_and_last_seen() -> None:
    """With several elections, it lists those that the node leads and the range of its priorities."""
    assert row(status_text(), "web-1") == [
        "web-1", "default", "ready", "0-100", "900ms ago", "0.1.0", "0.40", "62%", "40% /", "-",
    ]  # fmt: skip
    assert row(status_text(), "web-2")[1] == "-"


def test_node_row_counts_led_elections_and_marks_observers() -> None:
    """The count comes first, so that it survives truncation."""
    many = replace(node("web-9", "holder"), roles={"a": "holder", "b": "candidate", "c": "holder"})
    none = replace(node("web-8", "observer"), priority={})
    text = status_text(replace(CLUSTER, nodes=(none, many)))
    assert row(text, "web-9")[1] == "2: a, c"
    assert row(text, "web-8")[1:4] == ["observer", "ready", "-"]


def test_node_row_shows_role_with_single_election() -> None:
    """There is no list of elections to show."""
    text = status_text(replace(CLUSTER, elections=(DEFAULT,)))
    assert row(text, "NODE")[1] == "ROLE"
    assert row(text, "web-2")[1] == "candidate"


def test_node_row_shows_state_and_reason_that_prevent_leading() -> None:
    """The most important of paused, unfit, cut off and silent is shown."""
    good = node("web-9", "candidate")
    for bad, state in (
        (replace(good, paused=True, fit=False, reason="upgrade"), "paused"),
        (replace(good, fit=False, sees_majority=False, reason="disk full"), "unfit"),
        (replace(good, sees_majority=False), "cut off"),
        (replace(good, seen_ms_ago=CLUSTER.lease_ms), "silent"),
    ):
        shown = row(status_text(replace(CLUSTER, nodes=(bad,))), "web-9")
        assert (shown[2], shown[-1]) == (state, bad.reason or "-")


def test_unmeasured_vitals_are_shown_as_dashes() -> None:
    """A node without health checks measures none."""
    unknown = replace(node("web-9", "candidate"), vitals=None)
    assert row(status_text(replace(CLUSTER, nodes=(unknown,))), "web-9")[-4:] == ["-", "-", "-", "-"]


def test_status_omits_node_table_without_nodes() -> None:
    """A registry that could not be read yet is not shown as an empty table."""
    assert "\nNODE " not in status_text(replace(CLUSTER, nodes=()))


def test_piped_status_is_plain_aligned_and_unwrapped() -> None:
    """It has no escape sequences or trailing spaces, and columns start below their titles."""
    text = status_text()
    assert "\x1b" not in text
    assert text.isascii()
    assert all(line == line.rstrip() for line in text.splitlines())
    heading = next(line for line in text.splitlines() if line.startswith("INSTANCE"))
    of_a = next(line for line in text.splitlines() if line.startswith("a "))
    assert heading.index("MEDIAN") == of_a.index("0.42ms")


def test_election_details_give_reason_for_not_leading_and_takeover_time() -> None:
    """These are the first lines of `leader status ELECTION`."""
    assert election_text(DEFAULT).splitlines()[:3] == [
        "election default: web-1 leads with term 1790000000000",
        "this node, web-2, does not lead it; it has been a candidate for 3m12s: web-1 leads",
        "it could take over in 8.1s, unless the lease is renewed",
    ]


def test_election_details_list_each_vote() -> None:
    """Each row shows a server's vote and the age of its record."""
    assert row(election_text(DEFAULT), "a")[:6] == [
        "a", "held", "web-1", "1790000000000", "1.2s", "for web-1",
    ]  # fmt: skip
    assert row(election_text(DEFAULT), "e")[:6] == ["e", "unknown", "-", "-", "-", "-"]


def test_election_details_rank_candidates_and_explain_ineligibility() -> None:
    """The order is that in which they would claim a vacant election: by priority, then by hash."""
    others = (
        node("web-1", "holder"),
        replace(node("best", "candidate", 200), paused=True, reason="upgrade"),
        replace(node("hot", "candidate", 90), fit=False, reason="load 9.0 per CPU"),
        replace(node("cut", "candidate", 80), sees_majority=False),
        replace(node("gone", "candidate", 70), seen_ms_ago=12_000),
        node("next", "candidate", 60),
        node("sees", "observer", 0),
    )
    text = election_text(DEFAULT, replace(CLUSTER, nodes=others))
    table = text[text.index("RANK") :].splitlines()
    assert [row("\n".join(table), str(place))[1:] for place in range(1, 8)] == [
        ["best", "200", "900ms ago", "no", "paused: upgrade"],
        ["web-1", "100", "900ms ago", "leads", "-"],
        ["hot", "90", "900ms ago", "no", "unfit: load 9.0 per CPU"],
        ["cut", "80", "900ms ago", "no", "it cannot reach a majority of the Redis servers"],
        ["gone", "70", "12s ago", "no", "not seen for 12s, longer than a lease"],
        ["next", "60", "900ms ago", "yes", "-"],
        ["sees", "0", "900ms ago", "no", "it only observes: its priority is 0"],
    ]


def test_election_details_list_recent_leaderships() -> None:
    """Each has its node, start, duration, ending, leaderless time and reason."""
    text = election_text(DEFAULT)
    last = text[text.index("BEGAN") :]
    assert row(last, "web-1") == [
        "web-1", "2026-11-25T07:00:00Z", "12m", "not yet", "-", "1790000000000", "-",
    ]  # fmt: skip
    assert row(last, "web-2") == [
        "web-2", "2026-11-24T07:00:00Z", "23h59m", "frozen", "for 11s", "1789999999999",
        "the agent stood still for 14 s",
    ]  # fmt: skip
    assert "web-7" not in text


def test_election_details_show_remaining_lease_on_leader() -> None:
    """The votes for this node show its name."""
    text = election_text(LED)
    assert "this node, web-2, has led it for 3m12s\nits lease lasts 8.2s more" in text
    assert row(text, "c")[5] == "for web-2"


def test_election_details_omit_takeover_on_observer() -> None:
    """An observer never takes over."""
    assert "take over" not in election_text(REPORTS)
    assert election_text(REPORTS).startswith("election reports: nobody leads\n")


def test_takeover_time_is_unknown_when_too_few_servers_respond() -> None:
    """The output says so instead of omitting the line."""
    unknown = replace(DEFAULT, takeover_in_ms=None, leader="")
    assert "take over is unknown" in election_text(unknown)
