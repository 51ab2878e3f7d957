"""What each node knows about the last run of an `is-leader` job. The accidents check this under faults."""

import re

from tests.virtual.agent_views import document
from tests.virtual.test_is_leader_verdict import LINE, crash_leader_over_the_due_time, job_names

POLL = "* * * * * root leader is-leader && poll\n"


def results(machine) -> dict[str, str]:
    """Return the outcome and the node of each job that has a result, by its program."""
    return {
        job.rpartition("-")[0]: f"{result['outcome']} {result['node']}".strip()
        for result in document(machine, "annotations")["is_leader_results"]
        for job in result["job_names"]
    }


def test_result_is_pending_until_the_leader_confirms_it_and_outlasts_a_hand_over(cluster):
    """A line that sleeps first, and one that was never due, have none."""
    others = "0 2 * * * root sleep 5; leader is-leader && late\n0 1 * * * root leader is-leader && early\n"
    cluster.start(LINE + POLL + others, "ab")
    leader = cluster.leader()
    cluster.wait_until("02:00:05")
    assert [results(machine) for machine in cluster.machines] == [
        {"invoices": "pending", "poll": "pending"}
    ] * 2
    cluster.wait_until("02:00:19")
    assert results(cluster.followers()[0]) == dict.fromkeys(("invoices", "poll"), f"led {leader.name}")
    leader.output_of("leader step-down")
    cluster.wait_until("02:01:30")
    expected = {"invoices": f"led {leader.name}", "poll": f"led {cluster.leader().name}"}
    assert [results(machine) for machine in cluster.machines] == [expected] * 2
    assert re.search(rf"invoices +{leader.name} led +1m30s", leader.terminal_output("leader jobs"))
    assert re.search(r"invoices-\w+ +unknown +- +- ", leader.output_of("leader jobs"))


def test_every_reported_job_may_be_lost_on_a_node_that_was_down(cluster):
    """There are more lines than an alert names, and the warning has ended."""
    cluster.start("".join(f"0 2 * * * root leader is-leader && job{number}\n" for number in range(210)), "ab")
    crashed = cluster.leader()
    crash_leader_over_the_due_time(cluster)
    for machine in cluster.machines:
        assert list(results(machine).values()) == ["may-be-lost"] * 210
    assert crashed.request("/")[1].count("may be lost: last at 02:00") == 100


def test_run_lost_to_a_stopped_cron_is_never_led_although_its_leader_led(cluster):
    """The leadership spans the due time, since no other node could take over."""
    cluster.start(LINE, "a")
    (a,) = cluster.machines
    cluster.wait_until("01:59:50")
    a.cron.stop()
    cluster.wait_until("02:01:30")
    assert results(a) == {}
    a.cron.start()
    cluster.wait(seconds=20)
    assert results(a) == {"invoices": "may-be-lost"}


def test_later_crash_leaves_a_confirmed_run_led(cluster):
    """The report's period begins within the same minute."""
    cluster.start(LINE + POLL, "ab")
    leader, (follower,) = cluster.leader(), cluster.followers()
    cluster.wait_until("02:00:58")
    leader.agent.kill()
    cluster.wait_until("02:01:40")
    assert results(follower) == {"invoices": f"led {leader.name}", "poll": "may-be-lost"}
    assert re.findall(r"may be lost: last at (\S+)</title>(\?+)", follower.request("/")[1]) == [
        ("02:01", "?")
    ]


def test_line_that_the_leader_got_only_after_the_due_time_has_no_result(cluster):
    """The follower has had it all along, and then takes over."""
    cluster.start(LINE + POLL, "ab")
    leader = cluster.leader()
    leader.write_crontab(POLL)
    cluster.wait_until("02:00:30")
    assert list(results(leader)) == ["poll"]
    leader.write_crontab(LINE + POLL)
    leader.output_of("leader step-down")
    cluster.wait_until("02:01:30")
    assert not cluster.job("invoices").starts
    assert [list(results(machine)) for machine in cluster.machines] == [["poll"]] * 2


def test_only_leader_jobs_on_a_terminal_accepts_a_name_without_its_hash(cluster):
    """It shows the exact name, which the other commands suggest."""
    cluster.start(LINE, "a")
    (a,) = cluster.machines
    (job,) = job_names(a)
    cluster.wait_until("02:00:30")
    details = a.terminal_output("leader jobs invoices")
    assert (f"job {job}" in details, "02:00:00 UTC: a led" in details) == (True, True)
    for command in (
        "leader jobs invoices",
        "leader job clear invoices",
        "leader mute invoices --for 1h",
    ):
        refusal = a.run(command)
        assert (refusal.result != 0, job in refusal.output) == (True, True), refusal.output
    assert re.search(r"a \(this node\) has led for \dm", a.terminal_output("leader status"))
