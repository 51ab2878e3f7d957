"""How retries and forced runs depend on the cluster. `e2e/test_retries.py` has signals and real commands."""

from dataclasses import replace

import pytest

from tests.virtual.agent_views import ONE_NODE, TWO_NODES
from tests.virtual.job_helpers import KEEP_OUTPUT, UNDECIDED, job_status, recent


def begin_failing_job(machine, options="--retries 1 --retry-delay 1h"):
    """Start the job `sync`, and return its guard while that waits for the first retry."""
    machine.cluster.job("sync").exit_code = 3
    guard = machine.begin(f"leader once sync {options} -c sync")
    machine.cluster.wait(seconds=2)
    return guard


@pytest.mark.stage("everyday", feature="retries and reruns")
def test_job_that_succeeds_on_its_third_attempt_is_one_run_despite_an_agent_crash(cluster):
    """The second attempt waits for the restarted agent, which resumes its term."""
    cluster.start(names=TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    guard = begin_failing_job(leader, "--retries 5 --retry-delay 2s")
    leader.agent.kill()
    cluster.wait(seconds=3)
    assert len(cluster.job("sync").starts) == 1
    leader.start_agent()
    cluster.wait_for(lambda: len(cluster.job("sync").starts) == 2)
    cluster.job("sync").exit_code = 0
    assert (cluster.wait_for_process(guard).result, guard.output) == (0, "")
    cluster.wait(seconds=5)
    assert recent(follower, "sync") == ["done"]
    header, row = follower.output_of("leader jobs sync").splitlines()
    assert dict(zip(header.split(), row.split(), strict=True))["ATTEMPTS"] == "3"


@pytest.mark.parametrize(
    ("cause", "command"),
    [
        ("disabled", "job disable sync"),
        ("later run", "once sync --gap 0s -- true"),
        ("handing over", "step-down --drain"),
        ("lost the leadership", "step-down"),
    ],
)
def test_cluster_event_ends_the_retries_before_their_delay_has_passed(cluster, cause, command):
    """The delay is an hour, for which neither the alert nor a drain waits."""
    cluster.start(names=TWO_NODES, jobs=KEEP_OUTPUT)
    leader, (follower,) = cluster.leader(), cluster.followers()
    guard = begin_failing_job(leader)
    (follower if cause == "disabled" else leader).output_of(f"leader {command}")
    assert cluster.wait_for(lambda: guard.result) == 3
    assert cause in guard.output.partition("is not retried: ")[2]
    assert cause in leader.output_of("leader job logs sync")


def test_job_stop_during_the_retry_delay_leaves_no_failure(cluster):
    """So the failed attempt raises no alert either."""
    cluster.start(names=ONE_NODE)
    machine = cluster.leader()
    guard = begin_failing_job(machine)
    machine.output_of("leader job stop sync")
    assert cluster.wait_for(lambda: guard.result) == UNDECIDED
    assert (recent(machine, "sync"), job_status(machine, "sync")["failure"]) == (["stopped"], None)


def test_outside_retry_gets_the_exit_code_of_the_failed_run_only_on_its_node(cluster):
    """With exit code 0, `Restart=on-failure` would take the job for done."""
    cluster.start(names=TWO_NODES)
    leader, (follower,), cluster.job("sync").exit_code = cluster.leader(), cluster.followers(), 3
    first, retry = (leader.run("leader once sync -- sync") for _ in range(2))
    assert (first.result, retry.result, "has just failed here" in retry.stderr.getvalue()) == (3, 3, True)
    assert follower.output_of("leader once sync -- sync") == ""
    assert leader.output_of("leader once sync --skipped-exit 0 -- sync") == ""
    assert len(cluster.job("sync").starts) == 1


def test_short_gap_variable_makes_the_next_call_a_new_run(cluster):
    """A scheduler with seconds calls `leader-once` more often than the default gap allows."""
    cluster.start(names=ONE_NODE)
    for gap, starts in (("1h", 1), ("1h", 1), ("1ms", 2)):
        cluster.leader().output_of(f"leader-once -c 'LEADER_JOB=sync LEADER_GAP={gap} sync'")
        assert len(cluster.job("sync").starts) == starts


def test_refusals_do_not_advise_force_while_a_leader_exists(cluster):
    """The last command is a scheduled call, whose message cron would mail."""
    cluster.start("@yearly root leader once urgent -- urgent\n", ONE_NODE)
    observer = cluster.add_machine("observer", replace(cluster.settings, elections={"default": 0}))
    cluster.leader().output_of("leader once unlisted -- true")
    cluster.wait(seconds=5)
    for command, advice in {
        "job run urgent": "--ssh USER@{}",
        "job run unlisted": "on the leader",
        "once --manual urgent -- true": "on the leader",
        "once urgent --wait 0s -- true": "--ssh USER@{}",
    }.items():
        output = observer.run(f"leader {command}").output
        assert (advice in output, "--force" in output) == (True, False), output


def test_force_warning_names_the_running_copy_after_the_majority_is_lost(cluster):
    """The other node's run continues, and cannot report any more."""
    cluster.start("@yearly root leader once long -- long\n", TWO_NODES)
    leader, cluster.job("long").duration_s = cluster.leader(), 600
    (follower,) = cluster.followers()
    leader.begin("leader job run long")
    cluster.wait(seconds=10)
    for server in cluster.servers:
        server.kill()
    cluster.wait(seconds=60)
    cluster.job("long").duration_s = 1
    assert f"running on {leader} (started " in follower.output_of("leader job run long --force")


def test_forced_run_works_without_a_majority_and_is_recorded_later(cluster):
    """Each refusal then names --force, and a run on this node can still be stopped."""
    cluster.start("@yearly root leader once urgent -- urgent\n", ONE_NODE)
    node, cluster.job("long").duration_s = cluster.leader(), 600
    observer = cluster.add_machine("observer", replace(cluster.settings, elections={"default": 0}))
    cluster.wait(seconds=5)
    for server in cluster.servers:
        server.kill()
    cluster.wait(seconds=10)
    for command in ("job run urgent", "once --manual urgent -- true", "once scheduled --wait 0s -- true"):
        refused = node.run(f"leader {command}")
        assert (refused.result != 0, "--force" in refused.output) == (True, True), command
    assert "another node may be running" in node.output_of("leader job run urgent --force")
    guard = node.begin("leader once --force long -- long")
    cluster.wait_for(lambda: cluster.job("long").starts)
    node.output_of("leader job stop long")
    assert cluster.wait_for(lambda: guard.result) == UNDECIDED

    for server in cluster.servers:
        server.start()
    (run,) = cluster.wait_for(lambda: job_status(observer, "urgent")["runs"])
    assert (run["state"], run["node"], run["manual"], run["term"]) == ("done", node.name, True, 0)
    assert cluster.job("urgent").nodes == [node.name]
