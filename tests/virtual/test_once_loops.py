"""A call of `leader once` fails if its node has just started another command under the same name."""

import pytest

from tests.virtual.agent_views import ONE_NODE, TWO_NODES

ONCE = "leader once backup"


def test_second_command_fails_on_the_node_that_has_started_the_first(cluster):
    """A follower may have another command on purpose, and the next tick may have any."""
    cluster.start("", TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    leader.output_of(f"{ONCE} -- dump shop")
    second = leader.run(f"{ONCE} -- dump crm")
    assert (second.result, "has just started another command" in second.output) == (75, True)
    assert leader.output_of(f"{ONCE} -- dump shop") == ""
    assert follower.output_of(f"{ONCE} -- dump crm") == follower.output_of(f"{ONCE} -- dump blog") == ""
    assert len(cluster.job("dump").starts) == 1
    cluster.wait(seconds=50)
    leader.output_of(f"{ONCE} -- dump crm")
    assert len(cluster.job("dump").starts) == 2


def test_parallel_calls_with_different_commands_start_one_and_fail_the_others(cluster):
    """As in a loop with `&`."""
    cluster.start("", ONE_NODE)
    calls = [cluster.leader().begin(f"{ONCE} -- dump {name}") for name in ("shop", "crm", "blog")]
    assert sorted(cluster.wait_for_process(call).result for call in calls) == [0, 75, 75]


@pytest.mark.parametrize("option", ["--gap 24h", "--skipped-exit 0"])
def test_caller_that_expects_skips_does_not_fail(cluster, option):
    """It makes no difference which of the two calls has the option."""
    cluster.start("", ONE_NODE)
    for command in (f"a {option} -- dump 1", "a -- dump 2", "b -- dump 1", f"b {option} -- dump 2"):
        cluster.leader().output_of(f"leader once {command}")
    assert len(cluster.job("dump").starts) == 2


def test_run_that_is_skipped_for_an_overlap_does_not_fail(cluster):
    """Its command has the time in it."""
    cluster.job("dump").duration_s = 100
    cluster.start("", ONE_NODE)
    cluster.leader().begin(f"{ONCE} --overlap skip -- dump 01:55")
    cluster.wait(minutes=1)
    cluster.leader().output_of(f"{ONCE} --overlap skip -- dump 01:56")
    assert len(cluster.job("dump").starts) == 1
