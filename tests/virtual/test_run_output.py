"""`leader job logs --run` and `-f` on a follower."""

import json
import sqlite3
from contextlib import closing

import pytest

from tests.samples.stored import SAMPLES, without_new_keys
from tests.support.schemas import check
from tests.virtual.output_steps import LOGGING, logs, run_job


@pytest.mark.stage("everyday", feature="run_log")
def test_follower_prints_the_output_of_any_run(cluster):
    """The first runs have left the history. Without options, it still prints the last failure."""
    cluster.start(jobs=LOGGING)
    follower = cluster.followers()[0]
    first = run_job(cluster, "first \x1b[31m\r\n")
    retried = run_job(cluster, "try\n", 3, "--retries 1 --retry-delay 1s")
    assert "--run last" not in logs(follower, "")[1]
    for number in range(11):
        run_job(cluster, f"run {number}")
    assert logs(follower, f"--run {first}")[0] == "first \n"
    text, notes = logs(follower, f"--run {retried}")
    assert (text.count("try\n"), "attempt 1 exited with 3" in text, "attempt 2:" in notes) == (2, True, True)
    assert logs(follower, "--run last")[0] == logs(follower, "-f")[0] == "run 10\n"
    assert "nothing is running" in logs(follower, "-f")[1]
    text, notes = logs(follower, "")
    assert (text, "--run last" in notes) == ("try\n", True)


def test_only_a_terminal_gets_the_last_run_of_a_job_that_never_failed(cluster):
    """Alert commands pipe the last failure. Once there is one, a terminal gets it too."""
    cluster.start(names=("web1",), jobs=LOGGING)
    machine = cluster.leader()
    run_job(cluster, "212 invoices\n")
    assert "212 invoices" in machine.terminal_output("leader job logs report")
    text, notes = logs(machine, "", 1)
    assert (text, "no failed run of report" in notes, "--run last" in notes) == ("", True, True)
    as_json = machine.run("sh -c 'TERM=dumb leader job logs report --json'")
    assert (as_json.result, as_json.stdout.getvalue()) == (1, "")
    run_job(cluster, "disk full\n", 3)
    run_job(cluster, "213 invoices\n")
    assert "disk full" in machine.terminal_output("leader job logs report")


def test_json_marks_the_omitted_middle_and_matches_its_schema(cluster):
    """So does that of the listing."""
    cluster.start(jobs=LOGGING)
    follower = cluster.followers()[0]
    output = "".join(f"{number:09}\n" for number in range(20_000))
    run_job(cluster, output)
    document = json.loads(logs(follower, "--run last --json")[0])
    check(document, "run-output")
    assert [part["text"] for part in document["parts"]] == [output[:32_768], "", output[-98_304:]]
    assert (document["truncated"], document["is_complete"]) == (True, True)
    check(json.loads(follower.output_of("leader job runs --json")), "runs")
    check(follower.get("/v1/runs/report?failed=0&limit=1"), "runs")


def test_following_prints_each_attempt_once_across_reloads(cluster):
    """It ends with the run's result."""
    cluster.start(jobs=LOGGING)
    leader, follower = cluster.leader(), cluster.followers()[0]
    job = cluster.job("report")
    job.output, job.exit_code, job.duration_s = "one\n", 1, 10
    leader.begin("leader once report --retries 1 --retry-delay 5s -c report")
    cluster.wait(seconds=0.1)
    reader = follower.begin("leader job logs report -f")
    leader.reload_agent()
    cluster.wait_for(lambda: reader.stdout.getvalue() == "one\n", within_s=8)
    job.output, job.exit_code = "two\n", 0
    follower.reload_agent()
    assert cluster.wait_for_process(reader).result == 0
    assert reader.stdout.getvalue().splitlines()[::2] == ["one", "two"]
    assert f"report succeeded on {leader}" in reader.stderr.getvalue().splitlines()[-1]


def test_power_cut_ends_following_and_leaves_marked_output(cluster):
    """Until the node is back, only the end of the last failure is available."""
    cluster.start(jobs=LOGGING)
    leader, follower = cluster.leader(), cluster.followers()[0]
    failed = run_job(cluster, "error\n", 1)
    job = cluster.job("report")
    job.output, job.duration_s = "working\n", 600
    leader.begin("leader once report --gap 0s -- report")
    reader = follower.begin("leader job logs report -f")
    cluster.wait(seconds=5)
    leader.power_off()
    cluster.wait_for(lambda: not reader.is_running, within_s=35)
    assert (reader.result, reader.stdout.getvalue()) == (1, "working\n")
    assert reader.stderr.getvalue().endswith(f"cannot be read: {leader} is down or does not respond\n")
    assert logs(follower, f"--run {failed}")[0] == "error\n"
    check(json.loads(logs(follower, f"--run {failed} --json")[0]), "run-output")
    assert f"{leader} is down" in logs(follower, "--run last", 1)[1]
    leader.boot()
    cluster.wait(seconds=30)
    text, notes = logs(follower, "--run last")
    assert (text, "incomplete" in notes) == ("working\n", True)


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        ("-- report 2>&1 </etc/hostname", "it printed nothing"),
        ("-c 'report >> /var/log/report.log 2>&1'", "redirects output to /var/log/report.log on web1"),
        ("-c '{ a; b; } >/dev/null 2>/tmp/errors'", "redirects output to /dev/null and /tmp/errors on web1"),
        ("-c 'report 2>&1 | logger -t report'", "redirects output to the program logger on web1"),
    ],
)
def test_empty_output_gets_one_sentence_with_the_reason(cluster, command, reason):
    """The redirection is read from the reader's own copy of the crontab."""
    cluster.start(f"0 3 * * * root leader once report {command}\n", ("web1",), jobs=LOGGING)
    run_job(cluster, "")
    text, notes = logs(cluster.leader(), "--run last")
    assert (text, notes.count("\n"), notes.endswith(f"{reason}\n")) == ("", 1, True), notes


def test_output_expires_after_35_days(cluster):
    """The run stays listed."""
    cluster.start(names=("web1",), jobs=LOGGING)
    machine = cluster.leader()
    run_id = run_job(cluster, "old secret\n")
    for days, exit_code in ((34, 0), (1, 1)):
        machine.step_clock(days * 86_400)
        machine.reload_agent()
        _, notes = logs(machine, f"--run {run_id}", exit_code)
    assert "after 35 days" in notes
    assert not any(b"old secret" in path.read_bytes() for path in machine.state.glob("output-*"))


@pytest.mark.parametrize("settings", ["keep_output = true", "log_output = true"])
def test_one_key_alone_stores_no_output(cluster, settings):
    """The message names the other key."""
    cluster.start(names=("web1",), jobs=settings)
    run_job(cluster, "secret\n")
    _, notes = logs(cluster.leader(), "--run last", 1)
    assert (notes.count("config set"), settings.split()[0] in notes) == (1, False)
    assert not list(cluster.leader().state.glob("output-*"))


def test_files_of_schema_version_1_give_the_same_answers_and_take_new_runs(cluster):
    """No history knows their jobs any more."""
    cluster.start(names=(), jobs=LOGGING)
    cluster.wait_until("03:00")
    machine = cluster.add_machine("web1")
    machine.agent.kill_tree()
    for file in machine.state.glob("*.db*"):
        file.unlink()
    for sample in (SAMPLES / "run-log-1").glob("*.sql"):
        with closing(sqlite3.connect(machine.state / f"{sample.stem}.db")) as db:
            db.executescript(sample.read_text())
    machine.start_agent()
    cluster.wait_for(machine.leads)
    # Version 0.6 escaped colour codes.
    commands = (SAMPLES / "run-log-1" / "commands.json").read_text().replace(r"\\x1b[31m", "")
    for command, stored in json.loads(commands).items():
        assert without_new_keys(json.loads(machine.output_of(command)), stored) == stored
    run_id = run_job(cluster, "new\n")
    assert logs(machine, f"--run {run_id}")[0] == "new\n"
    assert not list(machine.state.glob("*.damaged"))
