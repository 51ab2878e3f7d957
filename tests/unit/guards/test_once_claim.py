"""`leader once` until its claim is decided: its options, its request and its messages."""

import os
from types import SimpleNamespace

import pytest

from leader.api import job_control
from leader.errors import AgentUnreachable
from leader.guards import crontab_shell, once
from tests.unit.guards.scripted_guard import NO_RESPONSE, START_MS, Attempt, response, scripted_guard

CALL_FIELDS = "nonce", "election", "tick_ms", "called_at_ns", "command"
DEFAULT_FIELDS = {
    "gap_ms": 45_000,
    "settings": {},
    "overlap": "allow",
    "no_catch_up": True,
    "rerun_interrupted": False,
    "sends_output": True,
}
OTHER_RUN = {"node": "b", "tick": "02:00"}


@pytest.fixture
def guard(directory, monkeypatch, capfd):
    """A call whose claim is granted."""
    with scripted_guard(directory, monkeypatch, capfd) as scripted:
        yield scripted


@pytest.mark.parametrize(
    ("options", "action", "fields"),
    [
        ("", "claim", {}),
        ("--wait=35s", "claim", {"wait_ms": 35_000}),
        ("--overlap=skip", "claim", {"overlap": "skip", "settings": {"overlap": "skip"}}),
        ("--overlap=wait", "claim", {"settings": {"overlap": "wait"}}),
        ("--catch-up=1s", "claim", {"no_catch_up": False, "settings": {"catch_up_ms": 1000}}),
        ("--rerun-interrupted", "claim", {"rerun_interrupted": True}),
        ("--manual", "start", {}),
        ("--force", "start", {"force": True}),
        ("--late=1000", "late", {}),
    ],
)
def test_options_select_the_claims_action_and_fields(guard, options, action, fields):
    """Without a terminal, the claim is the first request, and nothing is printed."""
    assert (guard.run(*options.split()), guard.stderr) == (0, "")
    sent_action, body = guard.agent.requests[0]
    sent_fields = {name: value for name, value in body.items() if name not in CALL_FIELDS}
    assert (sent_action, sent_fields) == (action, DEFAULT_FIELDS | fields)


@pytest.mark.parametrize(
    ("options", "has_digest"),
    [("", True), ("--gap=45s", False), ("--skipped-exit=0", False), ("--late=1000", False)],
)
def test_claim_has_the_commands_digest_unless_a_skip_is_expected(guard, options, has_digest):
    """Without it, the agent cannot report another command."""
    guard.run(*options.split())
    assert ("command" in guard.agent.requests[0][1]) == has_digest


@pytest.mark.parametrize("tick", ["1000", "9" * 15])
def test_late_run_is_claimed_under_its_scheduled_time(guard, tick):
    """Any other call has the current time."""
    guard.run(f"--late={tick}")
    assert guard.agent.bodies("late")[0]["tick_ms"] == int(tick)


@pytest.mark.parametrize(
    ("line", "code", "message"),
    [
        ("-- work", 2, "name the job"),
        ("a b -- work", 2, "leave out 'b'; the command goes after --"),
        ("a -c work b", 2, "leave out 'b'; put the whole line after -c in quotes"),
        ("a --retries=1 -- work", 2, "--retries needs -c"),
        ("a --wait=35001ms -- work", 2, "is more than --gap minus 10s"),
        ("a --late=1 --manual -- work", 2, "--late is set by"),
        ("a --late=1 --force -- work", 2, "--late is set by"),
        ("a --late=x -- work", 2, "--late is set by"),
        ("a --late=\N{ARABIC-INDIC DIGIT ONE} -- work", 2, "--late is set by"),
        (f"a --late={10**15} -- work", 2, "--late is set by"),
        ("a -- cd /srv", 127, "leader once a -c"),
    ],
)
def test_invalid_call_fails_before_it_claims(guard, line, code, message):
    """It would otherwise use up the run on all nodes."""
    assert (guard.call(once.main, *line.split()), guard.agent.requests) == (code, [])
    assert message in guard.stderr


def test_request_for_help_is_left_to_the_full_command_line(guard):
    """The fast path has no help texts."""
    assert guard.call(once.main, "--help") is None


@pytest.mark.parametrize(
    ("words", "argv"), [(["--", "work", "now"], ["work", "now"]), (["-c", "a b"], ["/bin/sh", "-c", "a b"])]
)
def test_granted_call_runs_its_command_with_the_runs_variables(guard, words, argv):
    """Only `-c` involves a shell."""
    guard.call(once.main, "report", "--election=reports", *words)
    (start,) = guard.starts
    assert start.argv == argv
    assert start.environment == {
        "LEADER_JOB": "report",
        "LEADER_TICK": "02:00",
        "LEADER_ELECTION": "reports",
        "LEADER_TERM": "7",
        "LEADER_NODE": "a",
        "LEADER_CLUSTER": "test",
        "LEADER_SOCKET": os.environ["LEADER_SOCKET"],
    }


@pytest.mark.parametrize(
    "main", [lambda: once.main(["report", "--", "work"]), lambda: crontab_shell.main(["-c", "work"])]
)
def test_closed_input_is_opened_before_the_claim(guard, main):
    """The connection to the agent would otherwise become the job's input."""
    os.close(0)
    assert (main(), len(guard.starts)) == (0, 1)
    assert os.path.samestat(os.fstat(0), os.stat(os.devnull))  # noqa: PTH116 - compared with a descriptor


@pytest.mark.parametrize(("options", "code"), [((), 0), (("--skipped-exit=9",), 9)])
def test_call_whose_run_is_taken_exits_silently(guard, options, code):
    """Cron would mail any output."""
    guard.agent.respond("claim", response(claim="taken", **OTHER_RUN))
    assert (guard.run(*options), guard.stderr, guard.starts) == (code, "", [])


@pytest.mark.parametrize(
    ("headers", "options", "reason"),
    [
        ({"claim": "taken", "disabled": 1}, "", "it is disabled"),
        ({"claim": "taken"}, "", "another run is within the gap of 45s; to run it again, add --manual"),
        ({"claim": "taken", **OTHER_RUN}, "--overlap=skip", "its run of 02:00 on b is within the gap"),
        ({"claim": "overlaps", **OTHER_RUN}, "--overlap=skip", "its run of 02:00 on b is still active"),
        ({"claim": "overlaps"}, "--overlap=wait", "another run is still waiting for its turn"),
    ],
)
def test_skipped_call_at_a_terminal_says_why(guard, headers, options, reason):
    """A user who tries a line would otherwise take it for a success."""
    guard.terminals = {2}
    guard.agent.respond("claim", response(**headers))
    assert guard.run(*options.split()) == 0
    assert guard.stderr.startswith(f"leader once: report was not started: {reason}")


def test_call_that_repeats_a_failed_run_has_its_exit_code(guard):
    """Otherwise systemd's `Restart=` would see a success. `--skipped-exit` still decides."""
    guard.agent.respond("claim", response(claim="taken", failed_code=3))
    assert guard.run() == 3
    assert guard.stderr.endswith("to retry it, use --retries\n")
    assert (guard.run("--skipped-exit=0"), guard.stderr) == (0, "")


@pytest.mark.parametrize(
    ("headers", "advice"), [({"failed_code": 3}, "use LEADER_RETRIES"), ({}, "use `leader job run report`")]
)
def test_crontab_shell_gets_advice_without_options(guard, headers, advice):
    """A crontab line cannot pass any."""
    guard.terminals = {2}
    guard.agent.respond("claim", response(claim="taken", **headers))
    guard.call(crontab_shell.main, "-c", "LEADER_JOB=report work")
    assert guard.stderr.endswith(f"{advice}\n")


@pytest.mark.parametrize(
    ("leadership", "note"),
    [
        (response(200), ""),
        (NO_RESPONSE, ""),
        (response(503, node="a", holder="b"), "b leads default, so this waits for report to be called there"),
        (response(503, node="a"), "a sees no leader for default and is waiting for one"),
    ],
)
def test_call_at_a_terminal_announces_a_wait_for_the_leader(guard, leadership, note):
    """It also tells the agent, which then causes no hand-over."""
    guard.terminals = {2}
    guard.agent.respond("leader", leadership)
    assert guard.run() == 0
    assert guard.stderr.removeprefix("leader once: ").partition(";")[0].strip() == note
    assert guard.agent.bodies("claim")[0]["by_hand"]


def test_manual_run_at_a_terminal_announces_nothing(guard):
    """It does not wait for another node."""
    guard.terminals = {2}
    assert (guard.run("--manual"), guard.stderr, guard.agent.bodies("leader")) == (0, "", [])


def job_status(election: str, *nodes: str) -> SimpleNamespace:
    """Return the status of a job that runs on these nodes."""
    return SimpleNamespace(
        election=election, running=[SimpleNamespace(node=it, started_ms=0) for it in nodes]
    )


@pytest.mark.parametrize(
    ("jobs", "warning"),
    [
        (None, "so another node may be running this job too"),
        ([job_status("default"), job_status("other", "c")], "so another node may be running this job too"),
        ([job_status("default", "b")], "last seen running on b (started 1970-01-01T00:00:00Z)"),
    ],
)
def test_forced_run_at_a_terminal_warns_of_other_copies(guard, monkeypatch, jobs, warning):
    """It starts even if the agent cannot name them."""

    def fetch_job_status(_client, _job):
        if jobs is None:
            raise AgentUnreachable
        return SimpleNamespace(jobs=jobs)

    monkeypatch.setattr(job_control, "fetch_job_status", fetch_job_status)
    guard.terminals = {2}
    assert guard.run("--force") == 0
    assert guard.stderr.endswith(f"{warning}\n")


@pytest.mark.parametrize(
    ("leadership", "command"),
    [
        (response(503), "leader job run --force report"),
        (response(503, holder="b"), "leader job run --ssh USER@{} report"),
        (response(200), "leader job run --ssh USER@{} report"),
        (NO_RESPONSE, "leader job run --ssh USER@{} report"),
    ],
)
def test_undecided_call_advises_force_only_if_no_node_leads(guard, leadership, command):
    """Beside a leader, a forced run could be a second one."""
    guard.agent.respond("claim", response(claim="missed", error="nobody has started it"))
    guard.agent.respond("leader", leadership)
    assert (guard.run(), guard.starts) == (75, [])
    assert guard.stderr.startswith("leader once: nobody has started it; ")
    assert guard.stderr.endswith(f": {command}\n")


@pytest.mark.parametrize(("answer", "code"), [(NO_RESPONSE, 75), (response(403), 75), (response(400), 2)])
def test_failed_claim_exits_75_unless_the_call_is_invalid(guard, answer, code):
    """The job does not start."""
    guard.agent.respond("claim", answer)
    assert (guard.run("--wait=0s"), guard.starts) == (code, [])


def test_claim_is_repeated_after_a_pause(guard):
    """The agent is restarting."""
    guard.agent.respond("claim", NO_RESPONSE, response(claim="taken"))
    assert (guard.run(), len(guard.agent.requests), guard.time.elapsed_s) == (0, 2, 0.1)


@pytest.fixture
def scheduler_reports(monkeypatch):
    """Make `leader cron` the caller, 3 s late, and provide a function that returns the guard's reports."""
    reading, writing = os.pipe2(os.O_NONBLOCK)
    monkeypatch.setenv("LEADER_CRON_START_FD", str(writing))
    monkeypatch.setenv("LEADER_CRON_DUE_MS", str(START_MS - 3000))
    with open(reading, "rb") as reports, open(writing, "wb"):  # noqa: PTH123 - descriptors
        yield lambda: (reports.read() or b"").decode().splitlines()


def test_call_by_leader_cron_has_the_scheduled_time_and_reports_its_run(guard, scheduler_reports):
    """The scheduler logs the run instead of the agent."""
    guard.attempts = [Attempt(3, action=lambda: guard.time.sleep(2))]
    assert guard.run() == 3
    assert guard.agent.bodies("claim")[0].items() >= {
        ("tick_ms", START_MS - 3000),
        ("logged_by_caller", True),
    }
    assert scheduler_reports() == ["report started", "report failed 3 2000"]


def test_interrupted_guard_reports_no_result_to_leader_cron(guard, scheduler_reports):
    """It has none."""

    def interrupt():
        raise KeyboardInterrupt

    guard.attempts = [Attempt(action=interrupt)]
    with pytest.raises(KeyboardInterrupt):
        guard.run()
    assert scheduler_reports() == ["report started"]


def test_undecided_call_by_leader_cron_advises_no_ssh(guard, scheduler_reports):
    """Replicas have none."""
    guard.agent.respond("claim", response(claim="missed"))
    assert (guard.run(), scheduler_reports()) == (75, [])
    assert guard.stderr.endswith("run there: leader job run report\n")
