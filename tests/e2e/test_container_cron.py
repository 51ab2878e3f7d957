"""`leader cron` with real agents, servers and signals. The tests set the clock instead of waiting for it."""

import os
import signal
import subprocess
import time
from contextlib import suppress

import psutil
import pytest

from leader.base.replica import AGENT_STOP_SIGNAL
from leader.jobs.scheduler.service import KILL_GRACE_NS
from tests.support.polling import until
from tests.support.replicas import COMMAND, replica_group

pytestmark = pytest.mark.needs("root", "unshare", "nsenter", "setpriv", "gcc")

WAITING = "echo $LEADER_NODE >> began; until [ -e go ]; do sleep 0.1; done; echo finished"
NEVER = "0 0 31 2 *"
PAUSED = "this node is paused"


@pytest.fixture
def group():
    """Provide Redis servers for replicas."""
    with replica_group() as started:
        yield started
        print(started.describe())  # noqa: T201 - pytest shows this only after a failure


def start_waiting_job(group, more: str = "", count: int = 1):
    """Start replicas, and return the one that runs a job until the file `go` exists."""
    group.start(f"1 * * * * LEADER_JOB=slow {WAITING}\n{more}", count)
    group.set_time(1)
    (name,) = until(lambda: group.lines("began"), "the job has started")
    return next(replica for replica in group.replicas if replica.name == name)


def test_each_line_runs_once_and_is_logged_only_where_it_runs(group):
    """The minute is noticed 4 s late, and still dates the runs. Existing guards keep working."""
    group.start(
        "SHELL=/bin/bash\r\n"
        "* * * * * LEADER_JOB=plain echo ${LEADER_TICK:11}; printf error >&2; exit 3\r\n"
        "* * * * * leader once own -c 'echo ${LEADER_TICK:11}'\r\n"
        "* * * * * LEADER_JOB=input cat%first%100\\%\r\n"
        "CRON_TZ=<+0530>-5:30\r\n"
        "1 12 * * * LEADER_JOB=wrong-zone true\r\n"
        "31 17 * * * LEADER_JOB=zoned true"
    )
    group.set_time(1, 4)
    until(lambda: sum(each.output.count(" after ") for each in group.replicas) == 4, "all jobs have ended")
    for replica in group.replicas:
        replica.signal()
        assert replica.wait() == 0
        assert " nonce=" not in replica.agent_log, "the agent has logged a start or an end again"
    logs = {}
    for line in "".join(replica.output for replica in group.replicas).splitlines():
        job, _, text = line.partition(" | ")
        logs.setdefault(job, []).append(text.partition(" after ")[0].partition(" the run")[0])
    del logs["leader cron"]
    assert logs == {
        "plain": ["leader: started", "12:01:00Z", "error", "leader: failed with exit code 3"],
        "own": ["leader: started", "12:01:00Z", "leader: done"],
        "input": ["leader: started", "first", "100%", "leader: done"],
        "zoned": ["leader: started", "leader: done"],
    }


def test_scheduled_and_manual_runs_get_the_schedulers_conditions_without_its_secrets(group):
    """Only the entrypoint sets them. An edit of the original crontab has no effect."""
    line = "* * * * * LEADER_JOB=show; { env; echo UMASK=$(umask); echo FILES=$(ulimit -n); } > conditions\n"
    entrypoint = f"export DATABASE_URL='pg://a b'; umask 027; ulimit -S -n 500; {COMMAND}"
    replica = group.start(f"MODE=nightly\n{line}", 1, entrypoint=entrypoint)
    (group.app / "crontab").write_text("* * * * * LEADER_JOB=show false\n")
    assert replica.run("job", "run", "show", "--timeout=30s").returncode == 0
    until(lambda: "job=show state=done" in replica.agent_log, "the agent has logged the manual run")
    manual = dict(line.split("=", 1) for line in group.lines("conditions"))
    group.set_time(1)
    until(lambda: "show | leader: done" in replica.output, "the scheduled run has ended")
    scheduled = dict(line.split("=", 1) for line in group.lines("conditions"))
    expected = {"DATABASE_URL": "pg://a b", "MODE": "nightly", "PWD": str(group.app), "UMASK": "0027"}
    assert expected.items() <= manual.items() & scheduled.items()
    assert manual.keys() == scheduled.keys()
    assert not {"LEADER_QUORUM", "LEADER_ON_TROUBLE"} & scheduled.keys()
    assert scheduled["FILES"] == "500"


def test_line_runs_on_a_python_without_prlimit(group):
    """A build with old system headers lacks it."""
    program = "import resource; del resource.prlimit; from leader.__main__ import main; main()"
    entrypoint = f"exec python -c '{program}' cron crontab"
    replica = group.start("* * * * * LEADER_JOB=plain true\n", 1, entrypoint=entrypoint)
    group.set_time(1)
    until(lambda: "plain | leader: done" in replica.output, "the run has ended")


def test_minute_that_is_noticed_late_is_skipped_and_logged(group):
    """The next one runs."""
    replica = group.start("* * * * * echo $LEADER_TICK >> ran\n", 1)
    group.set_time(1, 11)
    until(lambda: "leader cron | warning: skipped" in replica.output, "the minute is skipped")
    group.set_time(2)
    assert [tick[11:] for tick in until(lambda: group.lines("ran"), "a run has started")] == ["12:02:00Z"]


def test_commands_give_advice_for_a_container(group):
    """Neither SSH nor a configuration file exists there."""
    leader = group.start(f"{NEVER} LEADER_JOB=rare true\n")
    (follower,) = set(group.replicas) - {leader}
    until(lambda: f"{leader.name} leads" in follower.agent_log, "the follower knows the leader")
    refusal = follower.run("job", "run", "rare", "--timeout=30s").stderr
    assert leader.name in refusal
    assert "ssh" not in refusal
    assert "LEADER_KEEP_OUTPUT" in follower.run("config", "set", "jobs.keep_output", "true").stderr
    assert "LEADER_LEASE" in follower.run("quorum", "--lease", "5s").stderr
    assert leader.run("job", "run", "rare", "--timeout=30s").returncode == 0
    assert "LEADER_KEEP_OUTPUT=true" in leader.run("job", "logs", "rare", "--timeout=30s").stderr
    last_run = "job", "logs", "rare", "--run=last", "--timeout=30s"
    until(lambda: "LEADER_LOG_OUTPUT=true" in leader.run(*last_run).stderr, "the run is in the run log")
    report = follower.query("doctor")
    assert f"crontab {group.app}/crontab" in report["checked"]
    assert [each for each in report["findings"] if each["code"].startswith("crontab")] == []


@pytest.mark.stage("timing")
def test_new_job_on_a_follower_advises_to_wait_for_a_leader_with_its_line(group):
    """The old replica leads, and could not run it by hand. The new one has also logged its warning."""
    group.start(f"{NEVER} true\n", 1)
    (group.app / "crontab").write_text("1 * * * * LEADER_JOB=new true\nCRON_TZ=UTC\n")
    new = group.add()
    until(lambda: "leader job run new" in new.output, "the call has ended", 120)
    assert "wait until a replica with this line leads" in new.output
    assert f"leader cron | warning: {group.app}/crontab:2: " in new.output


def test_status_of_a_single_replica_recommends_another_one_and_a_variable(group):
    """A container has neither systemd nor `leader setup`."""
    del group.environment["LEADER_ON_TROUBLE"]
    replica = group.start(f"{NEVER} LEADER_JOB=rare true\n", 1)

    def status() -> str:
        return replica.run("status", "--timeout=30s").stdout

    until(lambda: status().count("; start another replica") == 2, "two safeguards lack a second replica")
    assert "LEADER_ON_TROUBLE" in status()


def test_stop_hands_over_and_lets_the_job_finish(group):
    """The next minute runs elsewhere meanwhile, and nobody can make the stopping replica lead again."""
    old = start_waiting_job(group, "2 * * * * echo $LEADER_NODE >> next\n", count=2)
    (other,) = set(group.replicas) - {old}
    old.signal()
    until(lambda: PAUSED in old.agent_log, "the replica has handed over")
    assert old.run("resume").returncode == 1
    group.set_time(2)
    assert until(lambda: group.lines("next"), "the next minute has run") == [other.name]
    (group.app / "go").touch()
    assert old.wait() == 0
    assert "slow | finished\nslow | leader: done" in old.output
    assert "done" in other.run("jobs", "slow", "--timeout=30s").stdout


def test_stopping_replica_stays_a_candidate_for_its_waiting_call_and_its_inner_guard(group):
    """The signal comes before the first election, and no other replica has called the line."""
    (group.app / "crontab").write_text("* * * * * sleep 1; leader is-leader && echo led >> ran\n")
    group.set_time(0, 30)
    replica = group.add()
    until(lambda: "agent starts" in replica.agent_log, "the agent has started")
    group.set_time(1)
    until(lambda: len(replica.scheduler.children()) == 2, "the call waits")
    replica.signal()
    assert replica.wait() == 0
    assert group.lines("ran") == ["led"]


def test_stop_waits_for_a_waiting_run(group):
    """That run starts on the stopping replica, although the other one leads by then."""
    line = "1 * * * * LEADER_JOB=upload LEADER_NEEDS=slow echo $LEADER_NODE >> uploaded\n"
    old = start_waiting_job(group, line, count=2)
    (other,) = set(group.replicas) - {old}
    until(lambda: "upload | leader: started" in old.output, "the upload is claimed")
    old.signal()
    until(other.leads, "the replica has handed over", poll_s=0.3)
    assert group.lines("uploaded") == []
    (group.app / "go").touch()
    assert old.wait() == 0
    assert group.lines("uploaded") == [old.name]
    assert "upload | leader: done" in old.output


def test_stop_waits_for_a_manual_run(group):
    """That run is no child of the scheduler."""
    replica = group.start(f"{NEVER} LEADER_JOB=slow {WAITING}; sleep 2; touch ended\n", 1)
    command = replica.exec_command("job", "run", "slow", "--timeout=30s")
    with subprocess.Popen(command, env=replica.environment):
        until(lambda: group.lines("began"), "the job has started")
        replica.signal()
        until(lambda: PAUSED in replica.agent_log, "the replica has handed over")
        (group.app / "go").touch()
        assert replica.wait() == 0
    assert (group.app / "ended").exists()


@pytest.mark.parametrize(("first", "second"), [(signal.SIGINT, signal.SIGQUIT), (signal.SIGTERM,) * 2])
def test_second_signal_stops_the_jobs(group, first, second):
    """The agent still records the result."""
    replica = start_waiting_job(group)
    replica.signal(first)
    until(lambda: PAUSED in replica.agent_log, "the replica has handed over")
    replica.signal(second)
    assert replica.wait() == 0
    assert "slow | leader: failed with exit code 143" in replica.output
    assert recorded_state(group, "slow") == "failed"


def recorded_state(group, job: str) -> str:
    """Start another replica, and return the state in which it finds a job."""
    successor = group.add()
    successor.wait_until_ready()
    group.leader()
    return until(lambda: successor.query("job", "runs", job)["runs"][0]["state"], "the run is listed")


def test_sigterm_to_all_processes_lets_the_job_finish_and_records_it(group):
    """The init process gets it last, so that its copy cannot merge with the scheduler's own signal."""
    replica = group.start(f"1 * * * * LEADER_JOB=slow; trap : TERM; {WAITING}", 1)
    group.set_time(1)
    until(lambda: group.lines("began"), "the job has started")
    for process in replica.init.children(recursive=True):
        with suppress(psutil.NoSuchProcess):
            process.terminate()
    until(lambda: PAUSED in replica.agent_log, "the replica has handed over")
    replica.signal()
    time.sleep(KILL_GRACE_NS / 1e9 + 1)  # a second request would have killed the job by now
    (group.app / "go").touch()
    assert replica.wait() == 0
    assert "slow | finished\nslow | leader: done" in replica.output
    assert recorded_state(group, "slow") == "done"


def test_reload_signals_end_neither_the_scheduler_nor_its_agent(group):
    """The first ones arrive while the scheduler starts."""
    (group.app / "crontab").write_text(f"{NEVER} true\n")
    replica = group.add()
    for find_process in (lambda: replica.scheduler, lambda: replica.agent, lambda: replica.init):
        process = until(find_process, "the process exists")
        for number in (signal.SIGUSR1, signal.SIGUSR2, signal.SIGHUP):
            process.send_signal(number)
        until(lambda: "agent starts" in replica.agent_log, "the agent has started")
    group.leader()
    replica.signal()
    assert replica.wait() == 0
    assert "the crontab is not reloaded" in replica.output


def test_applications_pythonpath_reaches_jobs_and_alert_commands_but_breaks_nothing(group):
    """It has modules that the scheduler, the agent, the scanner and the guard would import."""
    (libraries := group.app / "libraries").mkdir()
    for module in ("redis", "psutil", "leader"):
        (libraries / f"{module}.py").write_text("raise SystemExit('the wrong library')")
    group.environment |= {"PYTHONPATH": str(libraries), "LEADER_ON_TROUBLE": "echo $PYTHONPATH >> paths"}
    replica = group.start("1 * * * * echo $PYTHONPATH >> paths\n", 1)
    replica.signal(signal.SIGHUP)
    until(lambda: replica.agent_log.count("guarded_lines=1") == 2, "the reloaded agent has the line")
    replica.run("config", "test-alert")
    group.set_time(1)
    until(lambda: group.lines("paths") == [str(libraries)] * 2, "both have the variable")


def test_drain_waits_for_the_job_of_an_is_leader_line(group):
    """The scheduler runs every line as a `leader once` job, so the agent needs no search of /proc."""
    replica = group.start(f"1 * * * * LEADER_JOB=slow leader is-leader && {{ {WAITING}; }}\n", 1)
    group.set_time(1)
    until(lambda: group.lines("began"), "the job has started")
    drain = replica.run("pause", "--drain", "--timeout", "1s")
    assert (drain.returncode, "still waiting for job slow;" in drain.stderr) == (1, True)
    (group.app / "go").touch()
    assert replica.run("pause", "--drain").stdout.endswith("; the drain has finished\n")


@pytest.mark.parametrize("has_own_pause", [False, True])
def test_restart_forgets_the_pause_of_the_stop_but_keeps_an_operators(group, has_own_pause):
    """The platform has killed the replica during its stop."""
    replica = start_waiting_job(group)
    if has_own_pause:
        assert replica.run("pause", "--reason", "repair").returncode == 0
    replica.signal()
    until(lambda: "its container is stopping" in replica.agent_log, "the replica has handed over")
    replica.signal(signal.SIGKILL)
    replica.wait()
    restarted = group.add(replica.name)
    pause = until(lambda: restarted.query("status"), "the agent responds")["pause"]
    assert (pause and pause["reason"]) == ("repair" if has_own_pause else None)


@pytest.mark.parametrize("number", [signal.SIGKILL, AGENT_STOP_SIGNAL])
def test_replica_fails_without_its_agent_although_a_job_is_running(group, number):
    """Even a clean exit of the agent is a failure, unless the scheduler has asked for it."""
    replica = start_waiting_job(group)
    replica.agent.send_signal(number)
    assert replica.wait() != 0
    assert "the agent has ended" in replica.output


def test_agent_ends_if_the_scheduler_is_killed_under_a_supervisor(group):
    """Process 1 lives on, so nothing else would end the agent."""
    replica = group.start(f"{NEVER} true\n", 1, entrypoint="leader cron crontab; sleep 600 & wait")
    agent = replica.agent
    replica.scheduler.kill()
    until(lambda: not agent.is_running(), "the agent has ended")
    assert replica.is_running


def test_orphans_are_reaped_and_do_not_prevent_a_stop(group):
    """One orphan prints after the job's end, and the other keeps the job's pipe open."""
    replica = group.start("* * * * * LEADER_JOB=parent true; (sleep 1; echo $$ late) & sleep 600 &\n", 1)
    group.set_time(1)
    until(lambda: " late\n" in replica.output and "leader: done" in replica.output, "the orphan has printed")
    until(lambda: len(replica.init.children()) == 2, "only the scheduler and the daemon are left")
    assert psutil.STATUS_ZOMBIE not in [child.status() for child in replica.init.children()]
    replica.signal()
    assert replica.wait() == 0


def test_blocked_log_delays_neither_a_call_nor_the_stop(group):
    """Each run prints more than the pipe and the queue hold."""
    reading, writing = os.pipe()
    with os.fdopen(reading), os.fdopen(writing, "w"):
        replica = group.start("* * * * * seq 200000; echo $LEADER_TICK >> ran\n", 1, stdout=writing)
        for minute in (1, 2):
            group.set_time(minute)
            until(lambda: len(group.lines("ran")) == minute, "the job has ended")  # noqa: B023
        replica.signal()
        assert replica.wait() == 0


def test_second_scheduler_is_refused_and_leaves_the_copy_alone(group):
    """A copy that a job has deleted is written again, and SIGHUP reloads the agent."""
    replica = group.start(f"{NEVER} true\n", 1)
    copy = replica.runtime / "leader.sock.cron"
    content = copy.read_bytes()
    second = replica.run("cron", "/dev/null")
    assert (second.returncode, second.stderr.count("\n"), copy.read_bytes()) == (75, 1, content)
    copy.unlink()
    group.set_time(1)
    assert until(copy.read_bytes, "the copy is back") == content
    replica.signal(signal.SIGHUP)
    until(lambda: replica.agent_log.count("guarded_lines=1") == 2, "the reloaded agent has the line")


def test_crontab_with_faults_that_release_0_10_accepts_runs_after_a_reload(group):
    """The faults are critical findings, but only warnings in the container's log."""
    tenants = f"TENANT=eu\n{NEVER} true\nTENANT=us\n{NEVER} true\n"
    replica = group.start(f"1 * * * * leader once dump -- echo rows > dump.sql\n{tenants}", 1)
    replica.signal(signal.SIGHUP)
    until(lambda: replica.agent_log.count("agent starts") > 1, "the agent has reloaded")
    group.leader()
    group.set_time(1)
    until(lambda: group.lines("dump.sql") == ["rows"], "the job has run")
    assert "every node empties dump.sql" in replica.output
    assert "with another TENANT" in replica.output
