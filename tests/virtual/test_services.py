"""A service runs on the leader, and leadership moves when it does not. The accident test has more stories."""

import pytest

from leader.agent.feature_wiring import FeatureWiring
from tests.virtual.feature_faults import FeatureFaults
from tests.virtual.service_helpers import MINUTELY, start, states


@pytest.mark.stage("everyday", feature="service_failover")
def test_service_that_fails_on_the_leader_moves_within_a_minute_and_sends_one_message(cluster):
    """No crontab is needed. The failure on the former leader is shown, but is no problem."""
    first, worker = start(cluster), cluster.daemon()
    worker.broken_on = {first}
    cluster.wait_for(lambda: worker.node not in ("", first.name), within_s=15)
    second = cluster.leader()
    cluster.wait(minutes=6)

    (sent,) = cluster.alerts.expect(f"it failed on {first} with exit code 3")
    assert sent.summary == f"test: service worker moved to {second}: it failed on {first} with exit code 3"
    assert (cluster.leader(), second.problems(), worker.overlaps) == (second, [], 0)
    assert second.get("/v1/history")["leaderships"][1]["cause"] == "unfit"
    assert f"service worker is running on {second}; waiting on " in second.terminal_output("leader status")
    assert f"; failed earlier on {first}" in second.terminal_output("leader status")
    assert "service worker" not in second.output_of("leader status")
    metric = 'leader_service_state{election="default",leader_service="worker",state="failing"}'
    assert f"{metric} 1.0" in first.request("/metrics")[1]
    assert f"{metric} 0.0" in second.request("/metrics")[1]


@pytest.mark.parametrize("options", ["--service worker", "--service worker --grace 5s", "--forever"])
def test_command_waits_for_a_renewal_after_its_leader_has_lost_the_majority(cluster, options):
    """The node still leads during the grace period, but each new copy would be stopped at once."""
    cluster.start("", ["web1"], lease="10s")
    leader, worker = cluster.leader(), cluster.daemon()
    leader.begin(f"leader run {options} -- daemon worker")
    cluster.wait(seconds=10)
    leader.cut_links()
    cluster.wait(seconds=15)
    assert (len(worker.starts), worker.node) == (1, "")
    leader.repair_links()
    cluster.wait_for(lambda: worker.node)


def test_service_that_is_broken_everywhere_stops_moving_and_is_reported_once(cluster):
    """Scheduled jobs go on. A deploy of the repair ends the alert without a message about a move."""
    start(cluster, MINUTELY)
    worker = cluster.daemon()
    worker.broken_on = set(cluster.machines)
    cluster.wait(minutes=1)
    last = cluster.leader()
    cluster.wait(minutes=5)
    cluster.alerts.expect(f"{last} still leads default because the service fails on three nodes")
    assert len(last.get("/v1/history")["leaderships"]) == 3
    assert all(machine.run("leader health").result == 1 for machine in cluster.machines)

    worker.broken_on = set()
    last.restart_service()
    cluster.wait(minutes=5)
    (recovery,) = cluster.alerts.expect("was: service worker is down")
    assert recovery.summary == "test: resolved: service worker runs again"
    minutes = cluster.job("sync").minutes
    assert len(minutes) == len(set(minutes)) == 12


def test_single_crash_restarts_the_service_in_place(cluster):
    """Nothing moves, and nothing is sent."""
    leader, worker = start(cluster), cluster.daemon()
    worker.copies[-1].kill()
    cluster.wait(seconds=1.1)
    assert (worker.node, len(worker.starts)) == (leader.name, 2)
    cluster.wait(minutes=3)
    assert (cluster.leader(), cluster.alerts.take()) == (leader, [])


def test_service_that_is_stopped_on_the_leader_moves_after_a_minute_in_silence(cluster):
    """The other nodes have it, so this is no rollout."""
    leader, worker = start(cluster), cluster.daemon()
    leader.stop_service()
    cluster.wait(seconds=55)
    assert (cluster.leader(), worker.node) == (leader, "")
    cluster.wait_for(lambda: worker.node, within_s=10)
    cluster.wait(minutes=3)
    assert cluster.alerts.take() == []


def test_service_on_two_of_three_nodes_moves_a_minute_after_it_stops_on_the_leader(cluster):
    """The other node's unit restarts meanwhile."""
    leader = start(cluster)
    lacking, other = cluster.followers()
    lacking.stop_service()
    cluster.wait(seconds=70)
    leader.stop_service()
    cluster.wait(seconds=10)
    other.stop_service()
    cluster.wait(seconds=10)
    other.start_service()
    cluster.wait_for(lambda: cluster.daemon().node == other.name, within_s=45)


@pytest.mark.stage("accident")
def test_service_on_one_follower_pulls_the_leadership_only_after_ten_minutes(cluster):
    """The time counts from its installation, however long the leader has led."""
    leader = start(cluster, services=())
    cluster.wait(minutes=10)
    follower = cluster.followers()[0]
    follower.start_service()
    cluster.wait(minutes=9.5)
    assert (cluster.leader(), leader.problems()) == (leader, [])
    cluster.wait_for(lambda: cluster.daemon().node == follower.name)


def test_frozen_leader_run_counts_as_failing(cluster):
    """It is connected, but starts nothing."""
    first = start(cluster)
    frozen = cluster.followers()[0]
    frozen.services["worker"].freeze()
    first.output_of(f"leader step-down --to {frozen}")
    cluster.wait_for(lambda: cluster.daemon().node, within_s=70)
    cluster.wait(minutes=2)
    cluster.alerts.expect(f"it failed on {frozen} without starting")


def test_other_guarded_work_blocks_the_move_and_removal_ends_the_alert(cluster):
    """A plain `leader run` would not be started again by the next leader."""
    leader = start(cluster)
    leader.begin("leader run -- daemon batch")
    leader.stop_service()
    cluster.wait(minutes=3.5)
    cluster.alerts.expect("because a hand-over would stop other work under `leader run`")
    assert states(cluster.followers()[0])[leader.name] == "absent"

    for machine in cluster.followers():
        machine.stop_service()
    cluster.wait(minutes=2)
    (sent,) = cluster.alerts.expect("no longer monitored: no node has service worker")
    assert sent.summary == "test: resolved: no node has service worker any more"
    assert cluster.daemon("batch").node == leader.name


@pytest.mark.parametrize("more", ["", "[elections.default]\nfollow_cron = false"], ids=["follows", "ignores"])
def test_service_moves_only_to_a_node_that_starts_all_scheduled_jobs(cluster, more):
    """One follower lacks a line, and the other one's cron is stopped until later."""
    leader = start(cluster, f"{MINUTELY}0 5 * * * root leader once backup -- backup\n", more=more)
    incomplete, stopped = cluster.followers()
    incomplete.write_crontab(MINUTELY)
    stopped.cron.stop()
    cluster.wait(seconds=30)
    cluster.daemon().broken_on = {leader}
    cluster.wait(seconds=40)
    assert any("would not start all of its scheduled jobs" in problem for problem in leader.problems())
    stopped.cron.start()
    cluster.wait_for(lambda: cluster.daemon().node == stopped.name)


def test_hooks_do_not_block_the_move(cluster):
    """Unlike a hand-over for cron."""
    leader = start(cluster, more='[elections.default]\non_gained = ["true"]\non_lost = ["true"]')
    cluster.daemon().broken_on = {leader}
    cluster.wait_for(lambda: cluster.daemon().node not in ("", leader.name), within_s=15)


def test_cron_failover_is_not_blocked_by_a_service_and_prefers_a_node_that_has_it(cluster):
    """Afterwards the last node with a working cron leads, although it lacks the service."""
    first = start(cluster, MINUTELY, services=())
    first.start_service()
    for equipped in cluster.followers():  # whichever node ranks higher, it must not matter
        equipped.start_service()
        cluster.wait(seconds=40)
        first.cron.stop()
        cluster.wait_for(lambda: cluster.daemon().node == equipped.name)  # noqa: B023 - called at once
        first.cron.start()
        cluster.wait(seconds=40)
        equipped.output_of(f"leader step-down --to {first}")
        equipped.stop_service()
    equipped.cron.stop()
    first.cron.stop()
    (last,) = set(cluster.machines) - {first, equipped}
    cluster.wait_for(last.leads)
    cluster.wait(minutes=2)
    assert last.leads()


def test_operator_can_keep_the_leadership_on_a_node_without_the_service(cluster):
    """The choice survives a reload, and ends once the service has run there."""
    first, worker = start(cluster), cluster.daemon()
    chosen = cluster.followers()[0]
    chosen.stop_service()
    cluster.wait(seconds=10)
    assert "does not report the service worker as ready" in first.output_of(f"leader step-down --to {chosen}")
    cluster.wait(seconds=10)
    chosen.reload_agent()
    cluster.wait(minutes=3.5)
    cluster.alerts.expect("because an operator chose it")

    chosen.start_service()
    cluster.wait(seconds=10)
    worker.broken_on = {chosen}
    cluster.wait_for(lambda: worker.node not in ("", chosen.name), within_s=15)


def test_step_down_names_a_successor_that_has_the_service(cluster):
    """It is tried with each follower, since one of them ranks higher anyway."""
    leader = start(cluster)
    for lacking, equipped in (cluster.followers(), cluster.followers()[::-1]):
        lacking.stop_service()
        cluster.wait(seconds=15)
        assert f"named {equipped}" in leader.output_of("leader step-down")
        lacking.start_service()
        cluster.wait(seconds=15)
        equipped.output_of(f"leader step-down --to {leader}")


def test_move_with_a_slow_second_service_keeps_clear_of_a_due_line(cluster):
    """Nobody leads while that service stops, which takes 10 s of this lease."""
    leader = start(cluster, MINUTELY, services=("worker", "mailer"), lease="30s")
    cluster.wait_until("01:58:44")
    cluster.daemon("mailer").stop_s = 60
    cluster.daemon().broken_on = {leader}
    cluster.wait_until("02:00:30")
    assert cluster.leader() is not leader
    assert cluster.job("sync").minutes[-3:] == ["01:58", "01:59", "02:00"]
    assert "the command was killed" in leader.services["mailer"].output


def test_service_runs_and_has_one_copy_while_the_feature_is_down(cluster, monkeypatch):
    """After the recovery it moves again."""
    faults = FeatureFaults(monkeypatch)
    leader, worker = start(cluster, services=()), cluster.daemon()
    with faults.planted(["service_failover.callback", "service_failover.start"], *cluster.machines):
        cluster.wait(seconds=10)
        for machine in (leader, *cluster.machines):
            machine.start_service()
        cluster.wait(seconds=20)
        assert (worker.node, len(worker.starts)) == (leader.name, 1)
    worker.broken_on = {leader}
    cluster.wait_for(lambda: worker.node not in ("", leader.name), within_s=90)


@pytest.mark.stage("accident")
def test_hourly_retry_of_a_service_that_is_broken_everywhere_sends_nothing_new(cluster):
    """The followers' marks expire, so each is tried once more."""
    start(cluster, MINUTELY)
    cluster.daemon().broken_on = set(cluster.machines)
    cluster.wait(minutes=65)
    cluster.alerts.expect("service worker is down")
    assert len(cluster.leader().get("/v1/history")["leaderships"]) == 5
    minutes = cluster.job("sync").minutes
    assert len(minutes) == len(set(minutes)) == 66


def test_agent_that_restarts_slowly_during_a_handover_waits_for_the_stopping_service(cluster, monkeypatch):
    """The time in which a guard may reconnect counts only from when the socket is served."""
    leader, worker = start(cluster), cluster.daemon()
    worker.stop_s = 60
    leader.output_of("leader pause")
    leader.agent.kill()
    start_all = FeatureWiring.start_all

    def start_slowly(wiring) -> None:
        cluster.loop.now_ns += 1_250_000_000
        start_all(wiring)

    monkeypatch.setattr(FeatureWiring, "start_all", start_slowly)
    leader.services["worker"].freeze()  # as in the pause between two attempts to reconnect
    leader.start_agent()
    cluster.wait(seconds=0.3)
    leader.services["worker"].resume()
    cluster.wait(seconds=15)
    assert (worker.node, worker.overlaps) == (cluster.leader().name, 0)
