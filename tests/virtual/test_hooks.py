"""Which hooks run at each change of the leadership. `integration/test_hooks.py` has hooks that take time."""

import json

import pytest

from tests.virtual.agent_views import ONE_NODE, TWO_NODES, end_causes


@pytest.fixture
def hook_log(tmp_path):
    """Provide the file to which each hook appends its event, node and reason."""
    return tmp_path / "hooks.log"


def start_with_hooks(cluster, names, hook_log, on_gained=()):
    """Start machines whose last hook of each event writes to the log."""
    hook = f'echo "$LEADER_EVENT $LEADER_NODE: $LEADER_REASON" >>{hook_log}'
    hooks = f"on_gained = {json.dumps([*on_gained, hook])}\non_lost = {json.dumps([hook])}"
    cluster.start(names=names, more=f"[elections.default]\n{hooks}")


def events(hook_log):
    """Return the event and node of each hook that has run."""
    return [line.partition(":")[0] for line in hook_log.read_text().splitlines()]


def test_resumed_leadership_runs_no_hook_and_is_one_history_entry(cluster, hook_log):
    """Neither a reload nor a restart after a crash gains or loses the leadership."""
    start_with_hooks(cluster, ONE_NODE, hook_log)
    leader = cluster.leader()
    leader.reload_agent()
    cluster.wait(seconds=5)
    leader.agent.kill()
    leader.start_agent()
    cluster.wait(seconds=15)
    assert (events(hook_log), end_causes(leader)) == (["gained web1"], [""])


@pytest.mark.stage("everyday", feature="hooks")
def test_failed_resume_after_restart_runs_on_lost(cluster, hook_log):
    """The effects of `on_gained` must be undone, although the process that led is gone."""
    start_with_hooks(cluster, TWO_NODES, hook_log)
    first, (second,) = cluster.leader(), cluster.followers()
    first.agent.kill()
    cluster.wait_for(second.leads)
    first.start_agent()
    cluster.wait(seconds=15)
    assert events(hook_log) == [f"gained {first}", f"gained {second}", f"lost {first}"]
    assert hook_log.read_text().endswith(": it could not be resumed after a restart\n")


def test_failed_hook_is_logged_and_keeps_the_leadership(cluster, hook_log):
    """The log has the exit code, and the next hook still runs."""
    start_with_hooks(cluster, ONE_NODE, hook_log, on_gained=["exit 7", "no-such-command"])
    assert "the hook exit 7 exited with 7" in cluster.leader().log
    assert "the hook no-such-command exited with 127" in cluster.leader().log
    assert events(hook_log) == ["gained web1"]
