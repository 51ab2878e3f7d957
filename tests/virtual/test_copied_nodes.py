"""A copy of a node leads only if no other node can. It may be a clone for staging, or a new machine."""

import shutil

import pytest

from tests.virtual.origin_helpers import (
    bake_image,
    launch,
    leaders,
    renamed,
    start_on_external_servers,
    starts_within,
)
from tests.virtual.service_helpers import count_terms

CLONES = "staging1", "staging2", "staging3"


def start_with_clones(cluster, names=CLONES, **options) -> list:
    """Start a and b, and then clones of a; return the originals."""
    originals = start_on_external_servers(cluster, "a", "b", **options)
    image = bake_image(originals[0])
    for name in names:
        launch(cluster, name, image)
    cluster.wait(seconds=40)
    return originals


def test_clone_is_not_chosen_on_a_patch_day(cluster):
    """One machine at a time, as in the manual."""
    for machine in start_with_clones(cluster) * 2:
        machine.output_of("leader pause --drain")
        machine.shut_down()
        cluster.wait(seconds=30)
        machine.boot()
        cluster.wait(seconds=3)
        machine.resume()
        cluster.wait(seconds=30)
    assert set(cluster.job("pay").nodes) <= {"a", "b"}


@pytest.mark.stage("everyday", feature="forgotten, moved and copied nodes")
def test_clone_is_not_chosen_in_a_quick_rolling_restart(cluster):
    """The other original has been running for less than a lease."""
    originals = start_with_clones(cluster, CLONES[:1], crontab="")
    for _ in range(3):
        cluster.leader().restart_agent()
        cluster.wait(seconds=7)
        assert cluster.leader() in originals


def test_clone_is_not_elected_after_a_crash(cluster):
    """No successor is named then."""
    originals = start_with_clones(cluster, crontab="")
    for _ in range(4):
        victim = cluster.leader()
        victim.power_off()
        cluster.wait(seconds=20)
        assert cluster.leader() in originals
        victim.boot()
        cluster.wait(seconds=20)


@pytest.mark.parametrize(("leave", "come_back"), [("shut_down", "boot"), ("cut_links", "repair_links")])
def test_clone_hands_back_to_the_returning_originals(cluster, leave, come_back):
    """It runs the jobs while they are away."""
    originals = start_with_clones(cluster, ["staging"])
    for machine in originals:
        getattr(machine, leave)()
    assert starts_within(cluster, 1) == ["staging"]
    for machine in originals:
        getattr(machine, come_back)()
    cluster.wait(minutes=1)
    assert set(starts_within(cluster, 2)) <= {"a", "b"}


def test_clone_does_not_hand_back_while_a_line_that_asks_is_due(cluster):
    """The original has been back for 30 s just as the minute begins."""
    originals = start_with_clones(cluster, ["staging"], crontab="* * * * * root leader is-leader -v && pay\n")
    for machine in originals:
        machine.shut_down()
    cluster.wait_until("01:57:27")
    originals[0].boot()
    cluster.wait_until("01:58:08")
    assert leaders(cluster) == ["staging"]
    cluster.wait_until("01:58:20")
    assert leaders(cluster) == ["a"]


def test_health_warns_of_clones_without_an_alert_while_their_source_lives(cluster):
    """A rolling deploy waits for `/readyz`."""
    a, b = start_with_clones(cluster, CLONES[:2])
    cluster.wait(minutes=11)
    for machine in cluster.machines:
        (problem,) = machine.problems()
        assert problem.startswith("staging1, staging2 are cloned from a")
        assert machine.request("/readyz")[0] == 200
    assert b.run("leader health").result == 1
    a.shut_down()
    cluster.wait(seconds=15)
    assert b.run("leader health").result == 0
    cluster.alerts.expect()


def test_resume_gives_a_copy_its_priority_for_good(cluster):
    """A restart alone does not."""
    a, _ = start_with_clones(cluster, ["x"], crontab="")
    copy = cluster.machines[-1]
    copy.restart_agent()
    assert copy.get("/v1/elections/default")["priority"] == 1
    copy.resume()
    assert copy.get("/v1/elections/default")["priority"] == 100
    cluster.wait(seconds=2)
    copy.restart_agent()
    cluster.wait(seconds=15)
    assert copy.get("/v1/elections/default")["priority"] == 100
    assert a.problems() == []


def test_copy_of_an_observer_stays_one(cluster):
    """The lowest priority of a candidate is higher than its own."""
    start_with_clones(cluster, ["x"], crontab="", elections={"default": 0})
    assert leaders(cluster) == []


@pytest.mark.stage("accident")
def test_copy_keeps_its_low_priority_until_its_source_has_been_gone_for_an_hour(cluster):
    """The hour counts from the source's last heartbeat."""
    (a,) = start_on_external_servers(cluster, "a", crontab="")
    copy = launch(cluster, "x", bake_image(a))
    cluster.wait(minutes=10)
    a.shut_down()
    cluster.wait(minutes=59)
    assert copy.get("/v1/elections/default")["priority"] == 1
    cluster.wait(minutes=2)
    assert copy.get("/v1/elections/default")["priority"] == 100


@pytest.mark.stage("accident")
def test_copies_of_an_old_image_do_not_hand_over_when_the_first_becomes_ordinary(cluster):
    """That would stop their services after each deploy."""
    (a,) = start_on_external_servers(cluster, "a", crontab="")
    image = bake_image(a)
    a.shut_down()
    cluster.wait(minutes=61)
    first = launch(cluster, "x1", image)
    cluster.wait(minutes=3)
    launch(cluster, "x2", image)
    cluster.wait(seconds=20)
    first.output_of("leader step-down")
    cluster.wait(seconds=5)
    terms = count_terms(cluster)
    cluster.wait(minutes=62)
    assert (leaders(cluster), count_terms(cluster)) == (["x2"], terms)


# What must keep working.


def test_group_is_replaced_twice_from_an_image_of_a_running_node(cluster):
    """The second image is that of a copy."""
    old = start_on_external_servers(cluster, "a", "b")
    for generation in "xy":
        image = bake_image(old[0])
        new = [launch(cluster, f"{generation}{number}", image) for number in (1, 2)]
        cluster.wait(minutes=1)
        assert all(machine.request("/readyz")[0] == 200 for machine in new)
        for machine in old:
            machine.output_of("leader pause --drain")
            machine.shut_down()
            cluster.wait(seconds=20)
        old = new
    cluster.wait_until("02:02:30")
    assert len(set(cluster.job("pay").minutes)) == len(cluster.job("pay").minutes) == 7
    assert old[0].problems() == []
    cluster.alerts.expect()


def test_leader_with_a_dead_cron_hands_over_to_a_copy(cluster):
    """The copy does not hand back to it."""
    (a,) = start_on_external_servers(cluster, "a")
    launch(cluster, "x", bake_image(a))
    cluster.wait(seconds=40)
    a.cron.stop()
    assert starts_within(cluster, 3) == ["x"] * 3


def test_leader_can_step_down_to_a_copy(cluster):
    """The AWS example's script for spot instances repeats this until it succeeds."""
    (a,) = start_on_external_servers(cluster, "a")
    launch(cluster, "x", bake_image(a))
    cluster.wait(seconds=30)
    a.output_of("leader step-down --drain --timeout 60s")
    cluster.wait(seconds=2)
    assert leaders(cluster) == ["x"]


def test_image_from_another_live_cluster_is_no_copy_and_has_not_moved(cluster):
    """It was promoted from staging."""
    a, _ = start_on_external_servers(cluster, "a", "b")
    promoted = launch(cluster, "x", bake_image(a), renamed(cluster))
    cluster.wait(seconds=30)
    assert promoted.leads()
    assert promoted.get("/v1/elections/default")["priority"] == 100


@pytest.mark.parametrize("name", ["a", "restored"])
def test_restored_backup_runs_the_jobs(cluster, name):
    """It needs no command, under either name."""
    a, b = start_on_external_servers(cluster, "a", "b")
    image = bake_image(a)
    a.power_off()
    if name == "a":
        shutil.rmtree(a.state)
        shutil.copytree(image, a.state)
        a.boot()
    else:
        launch(cluster, name, image)
    cluster.wait(seconds=30)
    b.power_off()
    assert starts_within(cluster, 2) == [name] * 2


def bake_paused_image(machine):
    """Return an image of a drained machine, which resumes afterwards."""
    machine.output_of("leader pause --drain")
    image = bake_image(machine)
    machine.resume()
    return image


def test_copy_of_a_drained_node_runs_the_jobs_once_its_source_is_gone(cluster):
    """It drops the inherited pause for good, but has the lowest priority."""
    (a,) = start_on_external_servers(cluster, "a")
    copy = launch(cluster, "x", bake_paused_image(a))
    cluster.wait(seconds=20)
    copy.restart_agent()
    assert copy.get("/v1/elections/default")["priority"] == 1
    a.shut_down()
    assert starts_within(cluster, 1) == ["x"]


def test_later_pause_of_a_copy_survives_a_restart(cluster):
    """The node still counts as a copy then."""
    (a,) = start_on_external_servers(cluster, "a", crontab="")
    copy = launch(cluster, "x", bake_paused_image(a))
    copy.output_of("leader pause")
    a.shut_down()
    copy.restart_agent()
    cluster.wait(seconds=30)
    assert not copy.leads()


def test_paused_image_stays_paused_in_another_cluster(cluster):
    """It would lead there at once, and run the copied crontab beside its source."""
    (a,) = start_on_external_servers(cluster, "a", crontab="")
    clone = launch(cluster, "x", bake_paused_image(a), renamed(cluster))
    cluster.wait(seconds=30)
    assert not clone.leads()
