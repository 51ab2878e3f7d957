"""A job with a generated name has one short name in problems, alerts and commands, on every node."""

import json

from leader.guards.line_name import job_name_for_line
from leader.model.inventory import MARK_LENGTH

SHELL = "SHELL=/usr/bin/leader-once\n"
DUMP, SYNC, MAIL = (f"*/5 * * * * root {command}\n" for command in ("dump shop", "app sync", "app mail"))
KEEP_OUTPUT = "keep_output = true\nlog_output = true"


def exact(command: str, user: str = "root") -> str:
    """Return the generated name of a line."""
    return job_name_for_line(user, "default", command.encode())


def marked(command: str, user: str = "root") -> str:
    """Return the short name of an `app` line that shares its task, and has no release directory."""
    return exact(command, user)[: len("app-") + MARK_LENGTH]


def test_all_nodes_have_the_same_short_names(cluster):
    """Both guards get them, and the annotations of one job have them too. Chosen names have none."""
    chosen = (
        "0 3 * * * root LEADER_JOB=db-statistics leader is-leader && stats\n"
        "0 3 * * * nobody LEADER_JOB=db-partitions leader is-leader && split\n"
        "0 3 * * * root leader once db-migrations -- migrate\n"
        f"{SHELL}0 3 * * * root LEADER_JOB=db-operations operate\n"
    )
    cluster.start(f"0 3 * * * root leader is-leader && app plain\n{chosen}{DUMP}{SYNC}")
    expected = {
        exact("leader is-leader && app plain"): marked("leader is-leader && app plain"),
        exact("dump shop"): "dump",
        exact("app sync"): marked("app sync"),
    }
    for machine in cluster.machines:
        assert machine.get("/v1/annotations")["short_names"] == expected
        assert machine.get("/v1/annotations/dump")["short_names"] == expected


def test_alert_uses_the_short_name_and_exports_the_exact_one(cluster):
    """The problem's JSON field is exact too."""
    cluster.start(SHELL + DUMP)
    cluster.job("dump").exit_code = 3
    cluster.wait_until("02:02")
    (alarm,) = cluster.alerts.expect("dump failed on")
    assert ": dump failed on" in alarm.summary
    assert (alarm.text.endswith(": leader jobs dump"), alarm.jobs) == (True, (exact("dump shop"),))
    assert [each["job"] for each in cluster.leader().get("/v1/problems")["problems"]] == [exact("dump shop")]
    cluster.job("dump").exit_code = 0
    cluster.wait_until("02:07")
    (recovery,) = cluster.alerts.expect("dump has recovered")
    assert (recovery.summary.endswith(" dump has recovered"), recovery.jobs) == (True, alarm.jobs)


def test_moved_line_gets_no_second_alarm_and_keeps_its_recovery(cluster):
    """The command of the alarm still shows the same job, although another now has its line number."""
    cluster.start(SHELL + SYNC + MAIL.replace("*/5 *", "0 9"))
    cluster.job("app").exit_code = 3
    cluster.wait_until("02:02")
    (alarm,) = cluster.alerts.expect(f"{marked('app sync')} failed on")
    node, command = cluster.leader(), alarm.text.rpartition(": ")[2]
    assert command == f"leader jobs {marked('app sync')}"
    cluster.write_crontab(SHELL + MAIL.replace("*/5 *", "0 9") + SYNC)
    cluster.wait_until("02:04:30")
    cluster.alerts.expect()
    assert json.loads(node.output_of(f"{command} --json"))["job"] == exact("app sync")
    cluster.job("app").exit_code = 0
    cluster.wait_until("02:07")
    cluster.alerts.expect(f"{marked('app sync')} has recovered")


def test_end_of_an_edited_job_does_not_use_the_name_of_its_successor(cluster):
    """The new line is `dump`, and is scheduled."""
    cluster.start(SHELL + DUMP)
    cluster.job("dump").exit_code = 3
    cluster.wait_until("02:02")
    cluster.alerts.expect("dump failed on")
    cluster.write_crontab(SHELL + "0 9 * * * root dump --fixed shop\n")
    cluster.wait_until("02:06")
    cluster.alerts.expect(f"{exact('dump shop')} is no longer scheduled")


def test_removed_job_keeps_its_short_name(cluster):
    """A chosen name stays whole without its line too."""
    cluster.start(f"{SHELL}{DUMP}*/5 * * * * root LEADER_JOB=db-statistics stats\n")
    cluster.wait_until("02:01")
    cluster.write_crontab(SHELL + SYNC)
    cluster.wait_until("02:03")
    node = cluster.leader()
    assert sorted(node.get("/v1/annotations")["short_names"].values()) == ["app", "dump"]
    assert node.output_of("leader job clear dump") == "dump is cleared, and no longer listed\n"


def test_each_command_accepts_and_confirms_the_short_name(cluster):
    """The exact name gives the same confirmation. No terminal is needed."""
    cluster.start(SHELL + SYNC + MAIL, jobs=KEEP_OUTPUT)
    cluster.job("app").exit_code = 3
    cluster.wait_until("02:01")
    node, short = cluster.leader(), marked("app sync")
    confirmations = {
        "job disable": f"{short} is disabled on all nodes until `leader job enable {short}`",
        "job enable": f"{short} is enabled",
        "job stop": f"{short} is not running",
        "job logs --run last": f"{short} failed",
        "mute --for 1h": f"the alerts of {short} are muted",
        "mute --off": f"the mute of {short} has ended",
        "job run": f"{short} failed",
        "job clear": f"{short} is cleared",
    }
    for name in (short, exact("app sync")):
        for command, confirmation in confirmations.items():
            output = node.run(f"leader {command} {name}").output
            assert confirmation in output
            assert exact("app sync") not in output
    assert json.loads(node.output_of(f"leader jobs --json {short}"))["job"] == exact("app sync")
    runs = json.loads(node.output_of(f"leader job runs --json {short}"))["runs"]
    assert [run["job"] for run in runs] == [exact("app sync")] * 3
    on_terminal, piped = node.terminal_output("leader job runs"), node.output_of("leader job runs")
    assert (short in on_terminal, exact("app sync") in on_terminal) == (True, False)
    assert (f"{short} " in piped, exact("app sync") in piped) == (False, True)
    assert node.request(f"/?job={short}")[0] == 200
    assert f"the output of {short} so far is deleted" in node.output_of(f"leader job logs --delete {short}")


def test_ambiguous_name_is_refused_with_the_candidates(cluster):
    """No command changes or starts anything."""
    cluster.start(SHELL + SYNC + MAIL)
    node, candidates = cluster.leader(), ", ".join(sorted(map(marked, ("app sync", "app mail"))))
    actions = ("runs", "logs", "logs --follow", "logs --delete", "run", "stop", "disable", "enable", "clear")
    for command in ("jobs", "jobs --json", "mute --for 1h", "mute --off", *(f"job {it}" for it in actions)):
        process = node.run(f"leader {command} app")
        assert process.result != 0, command
        assert f"app is ambiguous: choose from {candidates}" in process.output
    assert not any(job["disabled"] for job in node.get("/v1/job-status")["jobs"])
    assert (node.get("/v1/annotations")["mutes"], cluster.job("app").starts) == ([], [])


def test_name_with_a_line_number_is_refused_with_the_candidates(cluster):
    """0.10 showed the first kind, and alerts have the second. Either may have moved to another job."""
    cluster.start(SHELL + SYNC)
    for machine in cluster.machines:
        machine.write_crontab("0 9 * * * LEADER_JOB=mine leader is-leader && mail\n", "nobody")
    cluster.wait_until("02:01")
    node = cluster.leader()
    for typed, candidate in (
        ("app@jobs:2", "app"),
        ("app@cron.d/jobs:2", "app"),
        ("crontabs/nobody:1", "mine"),
    ):
        for command in ("job disable", "job run", "job runs", "jobs", "mute --for 1h"):
            process = node.run(f"leader {command} {typed}")
            assert (bool(process.result), f"by now: choose from {candidate}\n" in process.output) == (
                True,
                True,
            )
    assert not any(job["disabled"] for job in node.get("/v1/job-status")["jobs"])


def test_permission_is_checked_for_the_resolved_job(cluster):
    """A user in `jobs.users` may change only the job of their own line."""
    cluster.start(SHELL + SYNC + MAIL.replace("root", "nobody"), jobs='users = ["nobody"]')
    node, foreign, own = cluster.leader(), marked("app sync"), marked("app mail", "nobody")

    def run_as_nobody(command):
        process = node.begin(command)
        process.user = "nobody"
        return cluster.wait_for_process(process)

    for command in ("job disable", "job clear", "mute --for 1h"):
        assert run_as_nobody(f"leader {command} {own}").result == 0
        assert f"because {foreign} has a line of root" in run_as_nobody(f"leader {command} {foreign}").output


def test_reminders_and_drift_use_short_names(cluster):
    """One node lacks the line of `app`."""
    cluster.start(SHELL + DUMP + SYNC)
    node = cluster.leader()
    cluster.followers()[0].write_crontab(SHELL + DUMP)
    node.output_of("leader job disable dump")
    node.output_of("leader mute --for 1h dump")
    cluster.wait(minutes=1)
    reminders = node.get("/v1/verdict")["mute"]
    assert "dump is disabled until `leader job enable dump`" in reminders
    assert "the alerts of dump are muted" in reminders
    assert node.get("/v1/drift")["problems"][0]["message"].endswith(" for app")


def test_drain_names_the_running_job_by_its_short_name(cluster):
    """It times out."""
    cluster.start(SHELL + DUMP)
    cluster.job("dump").duration_s = 100
    cluster.wait_until("02:00:10")
    assert "waiting for job dump;" in cluster.leader().run("leader step-down --drain --timeout 5s").output
