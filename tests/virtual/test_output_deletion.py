"""`leader job logs --delete`, checked by a search of all state directories and Redis keys."""

import json
from dataclasses import replace

import pytest

from tests.support.output_search import SECRET, files_with_secret, keys_with_secret
from tests.support.schemas import check
from tests.virtual.output_steps import LOGGING, logs, run_job


def places_with_secret(cluster) -> set[str]:
    """Return the machines whose files have the secret, and "redis" if a running server has it."""
    urls = (f"unix://{server.path}" for server in cluster.servers if server.accepts_clients)
    machines = {machine.name for machine in cluster.machines if files_with_secret(machine.state)}
    return machines | ({"redis"} if keys_with_secret(*urls) else set())


def print_secret(cluster) -> str:
    """Let a successful and a failed run print the secret, and return the ID of the first."""
    run_id = run_job(cluster, f"{SECRET}\n")
    run_job(cluster, f"wrong: {SECRET}\n", 1)
    cluster.wait(seconds=2)
    assert places_with_secret(cluster) == {"redis", *(machine.name for machine in cluster.machines)}
    return run_id


@pytest.mark.stage("everyday", feature="run_log")
def test_output_is_gone_everywhere_when_the_command_exits(cluster):
    """Another job's output, the job's runs and its later output stay, also after a restart."""
    cluster.start(jobs=LOGGING)
    leader, follower = cluster.leader(), cluster.followers()[0]
    run_id = print_secret(cluster)
    other = cluster.job("report2")
    other.output, other.exit_code = "unrelated\n", 1
    leader.run("leader once report2 -c report2")
    (leader.state / "output-test.db.damaged").write_text(SECRET)
    text, notes = logs(follower, "--delete")
    assert ("web1, web2, web3" in text, notes, places_with_secret(cluster)) == (True, "", set())
    for options in ("", "--run last", f"--run {run_id}"):
        assert "was deleted" in logs(follower, options, 1)[1]
    assert not follower.get("/v1/job-status/report")["jobs"][0]["has_output"]
    run_job(cluster, "later\n", 1)
    leader.reload_agent()
    cluster.wait(seconds=5)
    for options in ("", "--run last"):
        assert logs(follower, options)[0] == "later\n"
        assert "unrelated" in follower.output_of(f"leader job logs report2 {options}")
    assert len(follower.get("/v1/runs/report")["runs"]) == 3


def test_earlier_failure_is_erased_although_a_silent_one_has_replaced_it(cluster):
    """Only the outdated lines of the record files still have it."""
    cluster.start(jobs="keep_output = true")
    print_secret(cluster)
    run_job(cluster, "", 1)
    assert places_with_secret(cluster) == {"web1", "web2", "web3"}
    logs(cluster.leader(), "--delete")
    assert not places_with_secret(cluster)


@pytest.mark.parametrize("stop", ["power_off", "shut_down"])
def test_machine_that_was_down_is_named_and_erases_the_output_on_its_return(cluster, stop):
    """Its blanked copy does not replace the output of a failure that it has missed."""
    cluster.start(jobs=LOGGING)
    absent, followers = cluster.leader(), cluster.followers()
    print_secret(cluster)
    getattr(absent, stop)()
    text, notes = logs(followers[0], "--delete --json", 1)
    result = json.loads(text)
    check(result, "run-output", "deletion")
    assert result["erased_nodes"] == [follower.name for follower in followers]
    assert [it["name"] for it in result["remaining"]] == [absent.name, absent.server.url.partition("//")[2]]
    assert notes.count("\n") == 2
    assert places_with_secret(cluster) == {absent.name}
    cluster.wait(seconds=30)
    assert f"{absent} is down" in logs(followers[0], "--delete", 1)[1]
    run_job(cluster, "later\n", 1)
    cluster.wait(seconds=5)
    absent.boot()
    cluster.wait(seconds=10)
    assert not places_with_secret(cluster)
    assert {logs(machine, "")[0] for machine in cluster.machines} == {"later\n"}


def test_deletion_survives_a_power_cut_and_a_servers_old_snapshot(cluster):
    """The machine that has missed the deletion boots first, and restores the output to its server."""
    cluster.start(jobs=LOGGING)
    absent, followers = cluster.leader(), cluster.followers()
    print_secret(cluster)
    absent.power_off()
    logs(followers[0], "--delete", 1)
    for machine in followers:
        machine.power_off()
    absent.boot()
    cluster.wait(seconds=20)
    assert places_with_secret(cluster) == {absent.name, "redis"}
    absent.server.save()
    for machine in followers:
        machine.boot()
    cluster.wait_for(lambda: not places_with_secret(cluster), within_s=30)
    absent.server.start(keep_data=True)
    assert places_with_secret(cluster) == {"redis"}
    cluster.wait_for(lambda: not places_with_secret(cluster), within_s=30)


def test_running_run_stores_no_further_output_and_keeps_its_result(cluster):
    """The end of its output, which it reports on failing, has what was printed before the deletion."""
    cluster.start(jobs=LOGGING)
    leader, job = cluster.leader(), cluster.job("report")
    job.output, job.exit_code, job.duration_s = f"{SECRET}\n", 3, 20
    guard = leader.begin("leader once report --retries 1 --retry-delay 1s -c report")
    cluster.wait(seconds=5)
    assert places_with_secret(cluster) == {leader.name}
    logs(leader, "--delete")
    assert cluster.wait_for_process(guard).result == 3
    cluster.wait(seconds=5)
    assert not places_with_secret(cluster)


@pytest.mark.parametrize("ahead_s", [30, 86_400])
def test_output_of_a_node_whose_clock_is_ahead_is_erased_and_later_output_is_kept(cluster, ahead_s):
    """Its runs seem to start after the deletion."""
    cluster.start(jobs=LOGGING)
    leader, follower = cluster.leader(), cluster.followers()[0]
    leader.step_clock(ahead_s)
    cluster.wait(seconds=30)
    if not leader.leads():
        cluster.leader().output_of(f"leader step-down --to {leader}")
    print_secret(cluster)
    logs(follower, "--delete")
    assert not places_with_secret(cluster)
    leader.output_of(f"leader step-down --to {follower}")
    run_job(cluster, "later\n", 1)
    assert logs(follower, "")[0] == "later\n"


def turn_off_output(machine) -> None:
    """Remove `keep_output` and `log_output` from a machine's configuration."""
    machine.configure(replace(machine.settings, more=""))


@pytest.mark.stage("everyday", feature="run_log")
def test_turning_keep_output_off_erases_the_nodes_failures_everywhere(cluster):
    """The output of other nodes stays, even that of the same job. So does later output."""
    cluster.start(jobs=LOGGING)
    machine, other = cluster.leader(), cluster.followers()[0]
    machine.output_of(f"leader step-down --to {other}")
    earlier_run = run_job(cluster, "earlier\n")
    job = cluster.job("report2")
    job.output, job.exit_code = "unrelated\n", 1
    other.run("leader once report2 -c report2")
    other.output_of(f"leader step-down --to {machine}")
    print_secret(cluster)
    turn_off_output(machine)
    machine.reload_agent()
    cluster.wait(seconds=10)
    assert not places_with_secret(cluster)
    assert "was deleted" in logs(other, "", 1)[1]
    assert logs(other, f"--run {earlier_run}")[0] == "earlier\n"
    assert "unrelated" in machine.output_of("leader job logs report2")
    machine.output_of(f"leader step-down --to {other}")
    run_job(cluster, "later\n", 1)
    cluster.wait(seconds=2)
    assert logs(machine, "")[0] == "later\n"


def test_node_without_keep_output_erases_its_failure_that_only_others_have(cluster):
    """It has lost its own copy, and gets the record from the Redis servers."""
    cluster.start(jobs="keep_output = true")
    machine = cluster.leader()
    print_secret(cluster)
    machine.stop_agent()
    (machine.state / "records-test.log").unlink()
    turn_off_output(machine)
    machine.start_agent()
    cluster.wait(seconds=10)
    assert not places_with_secret(cluster)


def test_output_of_a_removed_and_expired_job_is_erased(cluster):
    """`leader jobs` no longer knows the job."""
    cluster.start("0 0 29 2 * root leader once report -c report\n", ("web1",), jobs=LOGGING)
    machine = cluster.leader()
    machine.step_clock(-40 * 86_400)
    cluster.wait(seconds=30)
    print_secret(cluster)
    machine.remove_crontab()
    machine.step_clock(40 * 86_400)
    machine.reload_agent()
    cluster.wait(minutes=2)
    assert machine.request("/v1/job-status/report")[0] == 404
    assert places_with_secret(cluster) == {"web1", "redis"}
    logs(machine, "--delete")
    assert not places_with_secret(cluster)


def test_election_option_limits_the_deletion(cluster):
    """Without it, the job's output in all elections is deleted."""
    cluster.start(names=("web1",), jobs=LOGGING, elections={"default": 100, "reports": 100})
    machine = cluster.leader()
    print_secret(cluster)
    run_job(cluster, "other\n", 1, "--election reports")
    logs(machine, "--delete --election default")
    assert not places_with_secret(cluster)
    assert logs(machine, "")[0] == logs(machine, "--run last")[0] == "other\n"
    logs(machine, "--delete")
    assert "was deleted" in logs(machine, "--run last --election reports", 1)[1]


def test_refused_deletion_gets_one_sentence_and_deletes_nothing(cluster):
    """The causes are mistyped commands, a wrong clock and a lost majority."""
    cluster.start(jobs=LOGGING)
    machine = cluster.followers()[0]
    print_secret(cluster)

    def assert_refused(arguments: str, exit_code: int, reason: str) -> None:
        process = machine.run(f"leader job logs --delete {arguments}")
        assert (process.result, process.output.count("\n")) == (exit_code, 1), process.output
        assert reason in process.output

    assert_refused("reprot", 2, "did you mean report?")
    assert_refused("'rep*'", 2, "rep*")
    assert_refused("report --election other", 2, "election other")
    assert_refused("report --run last", 2, "leave out")
    assert_refused("report -f", 2, "leave out")
    for step_s in (3600, -3600):
        machine.step_clock(step_s)
        assert_refused("report", 1, "clock")
        machine.step_clock(-step_s)
    machine.cut_links()
    cluster.wait(seconds=20)
    assert_refused("report", 1, "no majority")
    machine.repair_links()
    cluster.wait(seconds=20)
    assert len(places_with_secret(cluster)) == 4
