"""The run log lists the same runs on every node, and says when it cannot."""

import json
import shutil
import sqlite3
from contextlib import closing

import pytest

from leader.jobs.run_log import copier, run_table

MINUTELY = "* * * * * root leader once sync -- sync\n"


def listing(machine, options: str = "") -> dict:
    """Return the JSON of all runs that a machine lists."""
    return json.loads(machine.output_of(f"leader job runs --json --limit 0 {options}"))


def ids(machine, options: str = "") -> list[str]:
    """Return the IDs of the listed runs, newest first."""
    return [run["id"] for run in listing(machine, options)["runs"]]


def inner_gaps(machine) -> list[dict]:
    """Return the gaps after the beginning of the log."""
    return [gap for gap in listing(machine)["gaps"] if gap["since_ms"]]


def burst(cluster, count: int = 14, job: str = "burst") -> None:
    """Run a job more often than its history can hold."""
    leader = cluster.leader()
    cluster.job(job).duration_s = 0.1
    for _ in range(count):
        leader.run(f"leader once {job} --gap 0s -- {job}")


def log_file(machine):
    """Return the path of a machine's run log."""
    (path,) = machine.state.glob("runs-*.db")
    return path


def test_follower_lists_more_runs_than_the_history_holds(cluster):
    """Piped rows begin with the run's ID, and name the job."""
    cluster.start()
    cluster.job("burst").exit_code = 3
    burst(cluster, 1)
    cluster.job("burst").exit_code = 0
    burst(cluster)
    follower = cluster.followers()[0]
    _header, *rows = follower.run("leader job runs burst").stdout.getvalue().splitlines()
    assert [row.split()[0] for row in rows] == [run_id[:8] for run_id in ids(cluster.leader())]
    assert [row.split()[2:4] for row in rows] == [["burst", "done"]] * 14 + [["burst", "failed"]]
    assert [run["code"] for run in listing(follower, "--failed --since 2d")["runs"]] == [3]
    assert len(ids(follower, "--on 2026-01-14")) == 15
    assert ids(follower, "--on yesterday") == []
    assert "older runs are not shown" in follower.output_of("leader job runs --limit 14")
    assert "older runs are not shown" not in follower.output_of("leader job runs --limit 15")
    assert not inner_gaps(follower)


@pytest.mark.stage("everyday", feature="run_log")
def test_rows_show_attempts_stop_causes_skips_and_misses_once(cluster):
    """Each node calls each line, and may record the skip or miss itself."""
    cluster.start(
        "56 1 * * * root leader once again --retries 1 --retry-delay 1s -c again\n"
        "56 1 * * * root leader once slow --max-run 5s -- slow\n"
        "56,57 1 * * * root leader once long --overlap skip -- long\n"
        "57 1 * * * root leader once off -- off\n"
        "58 1 * * * root leader once lost -- lost\n"
    )
    cluster.job("again").exit_code = 1
    cluster.job("slow").duration_s = cluster.job("long").duration_s = 80
    cluster.leader().output_of("leader job disable off")
    cluster.wait_until("01:57:30")
    for machine in cluster.machines:
        machine.cut_links()
    cluster.wait_until("01:58:50")
    for machine in cluster.machines:
        machine.repair_links()
    cluster.wait_until("02:01")
    first, *others = [listing(machine)["runs"] for machine in cluster.machines]
    assert sorted((run["job"], run["state"], run["attempts"], run["stop_cause"]) for run in first) == [
        ("again", "failed", 2, ""),
        ("long", "done", 1, ""),
        ("long", "skipped", 1, ""),
        ("lost", "missed", 1, ""),
        ("off", "disabled", 1, ""),
        ("slow", "stopped", 1, "time-limit"),
    ]
    assert others == [first, first]


@pytest.mark.parametrize("action", ["reload", "power cut"])
def test_restart_of_all_nodes_leaves_no_gap(cluster, action):
    """A reload also saves the runs that the history no longer has."""
    cluster.start(MINUTELY)
    burst(cluster)
    if action == "reload":
        for machine in cluster.machines:
            machine.reload_agent()
    else:
        cluster.wait_until("01:56:30")
        for machine in cluster.machines:
            machine.power_off()
        cluster.wait(minutes=6)
        for machine in cluster.machines:
            machine.boot()
        cluster.wait(seconds=30)
    for machine in cluster.machines:
        assert (len(ids(machine, "burst")), inner_gaps(machine)) == (14, [])


OUTAGES = {
    "killed": (lambda machine: machine.agent.kill(), lambda machine: machine.start_agent()),
    "cut off": (lambda machine: machine.cut_links(), lambda machine: machine.repair_links()),
    "frozen": (lambda machine: machine.agent.freeze(), lambda machine: machine.agent.resume()),
    "disk full": (
        lambda machine: setattr(machine, "is_disk_full", True),
        lambda machine: setattr(machine, "is_disk_full", False),
    ),
}
EVERYDAY = pytest.mark.stage("everyday", feature="run_log")


@pytest.mark.parametrize(
    "outage", [pytest.param(name, marks=EVERYDAY if name == "killed" else ()) for name in OUTAGES]
)
def test_node_copies_the_runs_of_its_outage(cluster, outage):
    """That includes the result of a run whose start it has logged."""
    begin, end = OUTAGES[outage]
    cluster.start()
    leader, follower = cluster.leader(), cluster.followers()[0]
    cluster.job("burst").duration_s = 20
    leader.begin("leader once burst -- burst")
    cluster.wait(seconds=1)
    assert [run["state"] for run in listing(follower)["runs"]] == ["running"]
    begin(follower)
    cluster.wait(seconds=40)
    burst(cluster)
    cluster.wait(seconds=65)
    end(follower)
    cluster.wait(seconds=30)
    assert listing(follower)["runs"] == listing(leader)["runs"]
    assert (len(ids(follower)), inner_gaps(follower)) == (15, [])


def test_gap_and_unknown_result_are_shown_until_a_peer_supplies_them(cluster):
    """The only node that saw the runs is down when the other returns."""
    cluster.start(names=("web1", "web2"))
    leader, (follower,) = cluster.leader(), cluster.followers()
    cluster.job("burst").duration_s = 5
    leader.begin("leader once burst -- burst")
    cluster.wait(seconds=1)
    follower.stop_agent()
    cluster.wait(seconds=10)
    burst(cluster)
    leader.stop_agent()
    follower.start_agent()
    cluster.wait(seconds=15)
    assert "the log has a gap" in follower.output_of("leader job runs")
    assert [run["state"] for run in listing(follower)["runs"]] == ["done"] * 10 + ["unknown"]
    leader.start_agent()
    cluster.wait(seconds=70)
    assert [run["state"] for run in listing(follower)["runs"]] == ["done"] * 15
    assert not inner_gaps(follower)


def test_node_without_a_majority_shows_a_gap(cluster):
    """It cannot know what the others run."""
    cluster.start()
    follower = cluster.followers()[0]
    follower.cut_links()
    cluster.wait(seconds=20)
    assert "the log has a gap" in follower.output_of("leader job runs")


def test_log_survives_replacing_all_machines(cluster, monkeypatch):
    """The trims are copied too. A new machine says that it is still copying."""
    monkeypatch.setattr(copier, "MAX_PAGE_RUNS", 7)
    monkeypatch.setattr(run_table, "MAX_RUNS", 30)
    cluster.start(MINUTELY)
    burst(cluster, 12, "rare")
    burst(cluster, 30)
    before = [listing(machine) for machine in cluster.machines]
    monkeypatch.setattr(run_table, "MAX_RUNS", 1000)
    new_machines = []
    for old in tuple(cluster.machines):
        new_machines.append(cluster.add_machine(f"new-{old}"))
        cluster.wait(seconds=2)
        assert "still being copied" in new_machines[-1].output_of("leader job runs")
        cluster.wait(seconds=40)
        old.stop_agent()
        old.cron.stop()
        shutil.rmtree(old.state)
    cluster.wait_until("01:59:30")
    expected = listing(new_machines[0])["runs"]
    assert expected[-len(before[0]["runs"]) :] == before[0]["runs"]
    for machine in new_machines:
        found = listing(machine)
        assert (found["runs"], found["is_copying"], inner_gaps(machine)) == (expected, False, [])
        assert len(ids(machine, "sync")) == len(cluster.job("sync").starts) == 4
        assert len(ids(machine, "rare")) == 12
        assert "were trimmed" in machine.output_of("leader job runs burst")
        assert "were trimmed" not in machine.output_of("leader job runs rare")


@pytest.mark.parametrize("step_s", [-86_400, 86_400])
def test_new_machine_with_a_wrong_clock_copies_the_log_after_the_correction(cluster, step_s):
    """It must not take the time that its clock has skipped for covered."""
    cluster.start(names=("web1",))
    burst(cluster)
    new = cluster.add_machine("new")
    new.agent.kill_tree()
    new.step_clock(step_s)
    new.start_agent()
    cluster.wait(seconds=20)
    new.step_clock(-step_s)
    cluster.wait(seconds=80)
    assert len(ids(new)) == 14


def test_damaged_file_is_set_aside_and_copied_again(cluster):
    """No alert is sent."""
    cluster.start()
    burst(cluster)
    follower = cluster.followers()[0]
    follower.stop_agent()
    log_file(follower).write_bytes(b"no database" * 1000)
    follower.start_agent()
    cluster.wait(seconds=20)
    assert [path.read_bytes()[:11] for path in follower.state.glob("*.damaged")] == [b"no database"]
    assert len(ids(follower)) == 14
    assert not cluster.alerts.received


def test_file_of_a_newer_version_is_left_alone(cluster):
    """Jobs run, and the listing says why it fails."""
    cluster.start(MINUTELY, names=("web1",))
    machine = cluster.leader()
    machine.stop_agent()
    with closing(sqlite3.connect(log_file(machine))) as db:
        db.execute("PRAGMA user_version = 2")
    content = log_file(machine).read_bytes()
    machine.start_agent()
    cluster.wait_until("01:57:30")
    assert "newer version" in machine.run("leader job runs").output
    assert (cluster.job("sync").minutes, log_file(machine).read_bytes()) == (["01:56", "01:57"], content)
    assert machine.log.count("newer version") == 1


def test_full_disk_stops_logging_and_the_listing_says_so(cluster):
    """Earlier runs are still listed."""
    cluster.start()
    follower = cluster.followers()[0]
    burst(cluster, 2)
    assert len(ids(follower)) == 2
    follower.is_disk_full = True
    burst(cluster, 2)
    assert "less than 256 MiB free" in follower.output_of("leader job runs")
    assert (len(ids(follower)), len(inner_gaps(follower))) == (2, 1)


def test_mistakes_get_one_sentence(cluster):
    """Nothing goes to standard output."""
    cluster.start("0 3 * * * root leader once report -- report\n", names=("web1",))
    burst(cluster, 1)
    for command, code, text in (
        ("runs reprot", 2, "did you mean report?"),
        ("runs 'two words'", 2, "cannot be a name"),
        ("runs report", 0, "no logged run matches"),
        ("runs --on 22.12.2026", 2, "use a date such as"),
        ("runs --on 2026-02-30", 2, "use a date such as"),
        ("runs --on 0001-01-01", 2, "use a date such as"),
        ("runs --on 2030-01-01", 2, "in the future"),
        ("runs --on 1960-01-01", 0, "no logged run matches"),
        ("runs --on 2026-01-01", 0, "the log begins at"),
        ("runs --on ''", 2, "use a date such as"),
        ("runs --since lately", 2, "use a duration such as"),
        ("runs --since 1d --on 2026-01-14", 2, "exclude each other"),
        ("runs --limit -1", 2, "use a number of runs"),
        ("logs reprot -f", 2, "did you mean report?"),
        ("logs reprot --run 'a b'", 2, "did you mean report?"),
        ("logs burst --run 0000aaaa", 2, "has no run '0000aaaa'"),
        ("logs burst --run ''", 2, "has no run ''"),
        ("logs report --run last", 1, "no start of report"),
        ("logs burst -f --json", 2, "leave out one of them"),
        ("logs burst --run last", 1, "logging is off on web1"),
    ):
        process = cluster.leader().run(f"leader job {command}")
        (message,) = process.stderr.getvalue().splitlines()
        assert (process.result, process.stdout.getvalue(), text in message) == (code, "", True), message


def test_beginning_of_the_log_is_mentioned_only_if_jobs_ran_before_it(cluster):
    """A new cluster lacks nothing. A lost log does, also where a filter hides the runs that show it."""
    cluster.start(MINUTELY, names=("web1",))
    node = cluster.leader()

    def has_note() -> set[bool]:
        commands = (f"leader job runs {options}" for options in ("", "burst", "--failed", "--since 1d"))
        return {"the log begins at" in node.run(command).stderr.getvalue() for command in commands}

    burst(cluster)
    cluster.wait(minutes=2)
    assert has_note() == {False}
    node.stop_agent()
    log_file(node).unlink()
    node.start_agent()
    cluster.wait(minutes=1)
    assert has_note() == {True}


def test_result_column_keeps_its_released_title_in_a_pipe(cluster):
    """A terminal has the same title as the job list."""
    cluster.start(MINUTELY, names=("web1",))
    burst(cluster, 1)
    assert cluster.leader().terminal_output("leader job runs").split()[3] == "RESULT"
    assert cluster.leader().output_of("leader job runs").split()[3] == "STATE"
