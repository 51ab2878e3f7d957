"""A node with another cluster name, database or list of servers does not lead beside its former cluster."""

import json
from dataclasses import replace

import pytest

from tests.virtual.origin_helpers import (
    CRONTAB,
    bake_image,
    launch,
    leaders,
    move,
    on_other_database,
    renamed,
    start_on_external_servers,
    starts_within,
)

PLAIN_CRONTAB = "* * * * * root leader is-leader && pay\n"


@pytest.fixture
def server_count():
    """Provide a second set of servers."""
    return 6


def on_other_servers(cluster, first: int = 3):
    """Return the settings with three servers from this index on."""
    return replace(cluster.settings, urls=[server.url for server in cluster.servers[first : first + 3]])


def each_minute_from(first: int, count: int) -> list[str]:
    """Return consecutive times as HH:MM, beginning at a minute after 01:00."""
    return [f"{minute // 60:02}:{minute % 60:02}" for minute in range(60 + first, 60 + first + count)]


@pytest.mark.parametrize("change", [renamed, on_other_database, on_other_servers])
def test_moved_node_stands_aside_with_one_alert_until_the_other_follows(cluster, change):
    """A job is running at the move, and must not be reported as interrupted."""
    start_on_external_servers(cluster, "a", "b")
    cluster.job("pay").duration_s = 40
    cluster.wait_until("01:56:20")
    old, (moved,) = cluster.leader(), cluster.followers()
    move(moved, change(cluster))

    assert starts_within(cluster, 8) == [old.name] * 8
    cluster.alerts.expect(f"{moved} moved to another cluster name, database or list of servers")
    (problem,) = moved.problems()
    assert f"the former cluster still runs on {old}" in problem
    assert moved.run("leader health").result == 1
    assert moved.request("/readyz")[0] == 200
    assert "the former cluster still runs" in moved.output_of("leader wait --any --timeout 5s")
    assert moved.run("leader wait --timeout 5s").result == 1
    assert "fails its health check" not in moved.terminal_output("leader status")

    cluster.wait_until("02:04:50")
    move(old, change(cluster))
    cluster.wait_until("02:10:30")
    assert cluster.job("pay").minutes == each_minute_from(56, 15)
    cluster.alerts.expect("resolved: ")
    assert moved.problems() == old.problems() == []


@pytest.mark.parametrize("crontab", [CRONTAB, PLAIN_CRONTAB], ids=["once", "plain"])
@pytest.mark.parametrize("second", ["00", "02", "10", "58"])
def test_rolling_move_by_reloads_repeats_no_run_and_sends_nothing(cluster, crontab, second):
    """The last node leaves while the first one's call of that minute could still be waiting."""
    start_on_external_servers(cluster, "a", "b", crontab=crontab)
    cluster.job("pay").duration_s = 0.2
    old, (moved,) = cluster.leader(), cluster.followers()
    for machine, time in (moved, "01:56:30"), (old, f"01:58:{second}"):
        cluster.wait_until(time)
        machine.configure(renamed(cluster))
        machine.reload_agent()
    cluster.wait_until("02:03:30")
    assert cluster.job("pay").minutes == each_minute_from(56, 8)
    cluster.alerts.expect()


@pytest.mark.parametrize("is_crash", [False, True])
def test_run_starts_on_the_new_side_if_the_last_former_node_ends_just_before_its_call(cluster, is_crash):
    """That is after the due time, so only the former servers show that it has not started there."""
    start_on_external_servers(cluster, "a", "b")
    old, (moved,) = cluster.leader(), cluster.followers()
    move(moved, renamed(cluster))
    cluster.wait_until("01:57:00.5")
    (old.power_off if is_crash else old.shut_down)()
    cluster.wait_until("01:59:30")
    assert cluster.job("pay").minutes == each_minute_from(56, 4)


@pytest.mark.parametrize("options", ["", "--catch-up 6h"])
@pytest.mark.parametrize("is_called", [True, False], ids=["called", "not called"])
def test_run_that_the_last_former_node_leaves_unstarted_is_reported_and_not_started(
    cluster, is_called, options
):
    """It has started `pay` in that minute, so `mail` may have run there under another name."""
    mail = f"0 2 * * * root leader once mail {options} -- mail\n"
    start_on_external_servers(cluster, "a", "b", crontab=CRONTAB + mail, launcher=bool(options))
    cluster.job("pay").duration_s = 0.2
    cluster.wait_until("01:58:30")
    old, (moved,) = cluster.leader(), cluster.followers()
    move(moved, on_other_database(cluster))
    old.write_crontab(CRONTAB)
    cluster.wait_until("01:59:58")
    if not is_called:
        moved.cron.refused_users.add("root")
    cluster.wait_until("02:00:02")
    old.shut_down()
    moved.cron.refused_users.clear()
    cluster.wait_until("02:01:30")
    assert ("missed" in moved.run("leader job runs mail").output) is is_called
    cluster.wait_until("02:05:30")
    (alert,) = cluster.alerts.expect("mail was missed")
    assert "will not start late" in alert.summary
    moved.resume()
    cluster.wait_until("02:08:30")
    assert (cluster.job("mail").minutes, cluster.job("pay").minutes) == ([], each_minute_from(56, 13))


@pytest.mark.stage("everyday", feature="forgotten, moved and copied nodes")
def test_crash_of_the_last_former_node_just_after_a_start_repeats_no_run(cluster):
    """Its last heartbeat was before the due time."""
    start_on_external_servers(cluster, "a", "b")
    old, (moved,) = cluster.leader(), cluster.followers()
    move(moved, renamed(cluster))
    cluster.wait_until("01:57:00")
    cluster.wait_for(lambda: "01:57" in cluster.job("pay").minutes, step_s=0.1)
    old.power_off()
    cluster.wait_until("01:59:30")
    assert cluster.job("pay").minutes == each_minute_from(56, 4)
    assert leaders(cluster) == [moved.name]


def test_short_wait_on_a_moved_node_records_no_miss(cluster):
    """The call gives up before the next check of the former cluster, and has seen no leader."""
    start_on_external_servers(cluster, "a", "b", crontab="* * * * * root leader once pay --wait 0s -- pay\n")
    old, (moved,) = cluster.leader(), cluster.followers()
    move(moved, renamed(cluster))
    cluster.wait_until("01:57:30")
    move(old, renamed(cluster))
    cluster.wait_until("01:59:30")
    assert cluster.job("pay").minutes == each_minute_from(56, 4)
    assert "missed" not in moved.output_of("leader job runs pay")


def test_restart_of_the_last_former_node_does_not_let_the_moved_one_lead(cluster):
    """Both sides' calls are waiting meanwhile."""
    start_on_external_servers(cluster, "a", "b")
    old, (moved,) = cluster.leader(), cluster.followers()
    move(moved, renamed(cluster))
    cluster.wait_until("01:57:56")
    old.stop_agent()
    cluster.wait(seconds=6)
    old.start_agent()
    cluster.wait(minutes=1)
    assert "can lead now" not in moved.log
    assert cluster.job("pay").nodes == [old.name] * 4


def test_moved_node_leads_while_the_former_cluster_is_paused_and_hands_back(cluster):
    """The history's causes are a closed list."""
    start_on_external_servers(cluster, "a", "b")
    old, (moved,) = cluster.leader(), cluster.followers()
    move(moved, renamed(cluster))
    cluster.wait_until("01:56:45")
    old.pause()
    assert starts_within(cluster, 2) == [moved.name] * 2
    old.resume()
    assert starts_within(cluster, 2) == [old.name] * 2
    assert moved.get("/v1/history")["leaderships"][0]["cause"] == "unfit"


@pytest.mark.parametrize("change", [renamed, on_other_database])
@pytest.mark.parametrize("is_last_node_retired", [False, True])
def test_run_in_the_former_cluster_is_not_caught_up(cluster, change, is_last_node_retired):
    """On another database, the moved node keeps its record of the owed lines."""
    crontab = "0 2 * * * root leader once pay --catch-up 6h -- pay\n"
    start_on_external_servers(cluster, "a", "b", crontab=crontab, launcher=True)
    cluster.wait_until("01:58")
    old, (moved,) = cluster.leader(), cluster.followers()
    move(moved, change(cluster))
    cluster.wait_until("02:01")
    old.shut_down() if is_last_node_retired else move(old, change(cluster))
    cluster.wait_until("02:08")
    assert cluster.job("pay").nodes == [old.name]
    cluster.alerts.expect()


def test_moved_node_stands_aside_if_the_only_common_server_is_down(cluster):
    """That server would reject it."""
    start_on_external_servers(cluster, "a", "b")
    old, (moved,) = cluster.leader(), cluster.followers()
    cluster.servers[2].kill()
    move(moved, on_other_servers(cluster, first=2))
    assert starts_within(cluster, 2) == [old.name] * 2


def test_moved_node_leads_if_its_former_servers_do_not_answer(cluster):
    """They may have been switched off for good."""
    start_on_external_servers(cluster, "a", "b")
    moved = cluster.followers()[0]
    for server in cluster.servers[:3]:
        server.kill()
    move(moved, on_other_servers(cluster))
    cluster.wait(seconds=30)
    assert starts_within(cluster, 2) == [moved.name] * 2


def test_resume_lets_a_moved_node_lead_for_good_but_ends_a_pause_first(cluster):
    """A patch day must not accept a move."""
    _, moved = start_on_external_servers(cluster, "a", "b")
    move(moved, renamed(cluster))
    moved.pause()
    moved.resume()
    cluster.wait(seconds=30)
    assert not moved.leads()
    assert moved.output_of("leader resume") == "this node can lead again\n"
    cluster.wait(seconds=2)
    moved.restart_agent()
    cluster.wait(seconds=30)
    assert leaders(cluster) == ["a", "b"]
    assert moved.output_of("leader resume") == "this node was not paused\n"


def test_node_that_was_pointed_at_another_live_cluster_and_back_leads_again(cluster):
    """It does not take that cluster for its former one."""
    a, b = start_on_external_servers(cluster, "a", "b")
    cluster.add_machine("other", renamed(cluster))
    move(b, renamed(cluster))
    cluster.wait(seconds=30)
    move(b, cluster.settings)
    a.shut_down()
    cluster.wait(seconds=30)
    assert leaders(cluster) == ["b", "other"]


@pytest.mark.parametrize("is_simultaneous_restart", [False, True])
def test_rollback_of_a_finished_move_keeps_one_leader(cluster, is_simultaneous_restart):
    """Each node has left the other's cluster."""
    a, b = machines = start_on_external_servers(cluster, "a", "b")
    for machine in machines:
        move(machine, renamed(cluster))
    cluster.wait_until("01:57:10")
    if is_simultaneous_restart:
        b.stop_agent()
    move(a, cluster.settings)
    if is_simultaneous_restart:
        b.start_agent()
    cluster.wait_until("01:57:50")
    seen = set()
    for _ in range(20):
        seen.add(tuple(leaders(cluster)))
        cluster.wait(seconds=1)
    assert [len(names) for names in seen] == [1]


@pytest.mark.stage("accident")
def test_move_is_forgotten_after_an_hour_without_the_former_cluster(cluster):
    """Until then, the moved node hands over to one that returns."""
    a, b = start_on_external_servers(cluster, "a", "b", crontab="")
    a.shut_down()
    move(b, renamed(cluster))
    cluster.wait(minutes=58)
    a.boot()
    cluster.wait(seconds=30)
    assert leaders(cluster) == ["a"]
    a.shut_down()
    cluster.wait(minutes=61)
    a.boot()
    cluster.wait(seconds=30)
    assert leaders(cluster) == ["a", "b"]


# What must keep working.


@pytest.mark.parametrize("returning", [3, 2, "under new names"])
def test_stopping_all_nodes_for_a_new_cluster_name_needs_no_command(cluster, returning):
    """The manual advises this for replicas, which may have volumes."""
    old = start_on_external_servers(cluster, "a", "b", "c")
    for machine in old:
        machine.shut_down()
        machine.configure(renamed(cluster))
    if returning == "under new names":
        for machine in old:
            launch(cluster, f"new-{machine}", bake_image(machine), renamed(cluster))
    else:
        for machine in old[:returning]:
            machine.boot()
    cluster.wait(minutes=1)
    assert len(starts_within(cluster, 3)) == 3
    cluster.alerts.expect()


def test_node_that_was_off_during_a_change_of_all_servers_can_lead(cluster):
    """B gets the new file afterwards, and c is retired meanwhile."""
    a, b, c = start_on_external_servers(cluster, "a", "b", "c")
    b.shut_down()
    c.shut_down()
    new = replace(on_other_servers(cluster), generation=3)
    for settings in replace(new, generation=2, previous=cluster.settings), new:
        move(a, settings)
        cluster.wait(minutes=1)
    assert json.loads((a.state / "origin.json").read_text())["former_cluster"] is None
    b.configure(new)
    b.boot()
    cluster.wait(minutes=1)
    a.power_off()
    cluster.wait(seconds=30)
    assert leaders(cluster) == ["b"]


@pytest.mark.parametrize("content", [None, "", '{"node": "a", "cluster": {"urls": ["?"]}}'])
def test_node_without_a_usable_origin_file_is_an_ordinary_one(cluster, content):
    """The previous release wrote none."""
    for machine in start_on_external_servers(cluster, "a", "b"):
        machine.stop_agent()
        path = machine.state / "origin.json"
        path.unlink() if content is None else path.write_text(content)
        machine.start_agent()
        cluster.wait(seconds=15)
        assert json.loads(path.read_text())["node"] == str(machine)
    assert len(starts_within(cluster, 2)) == 2
    assert machine.problems() == []
