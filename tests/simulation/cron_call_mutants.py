"""Mutants of the rule that makes a waiting call evidence, and the scenarios that kill them."""

from tests.simulation.cron_calls import Call, CallScenario
from tests.simulation.cron_mutants import DETECTOR, POLICY, READINESS_MODEL
from tests.simulation.mutants import Mutant

PATTERN = "leader/cron_failover/call_pattern.py"
RULE = "leader/cron_failover/waiting_calls.py"
EXTERNAL = "leader/cron_failover/external_jobs.py"
EVERY_MINUTE = dict.fromkeys("AB", tuple(range(60)))


def cron(*minutes: int, second: float = 1) -> tuple[Call, ...]:
    """Return one call in each of these minutes, for the run of that minute."""
    return tuple(call(minute, second, minute) for minute in minutes)


def call(minute: int, second: float, run: int) -> Call:
    """Return a call for the given run."""
    return 60 * minute + second, run


A_FAILS = {"A": cron(1, 2), "B": cron(1, 2, 3)}
TIMER_ON_A = tuple((60 * minute + 40, "call another job", "A") for minute in (1, 2))

CALL_SCENARIOS = {
    # The leader's cron fails.
    "dead cron without a scan": CallScenario(
        {"A": cron(1, 2), "B": cron(1, 2, 3, 4, 5, second=2), "C": cron(1, 2, 3, 4, 5)},
        leaders="AB",
        required_runs=(1, 2, 3, 4, 5),
    ),
    "dead cron after one shared run": CallScenario(
        {"A": cron(1), "B": cron(1, 3, 5)}, leaders="AB", required_runs=(1, 5)
    ),
    "dead cron after one minute": CallScenario(
        {"A": cron(1), "B": cron(1, 2)}, leaders="AB", required_runs=(1, 2)
    ),
    "dead cron regains the leadership after an hour": CallScenario(
        {"A": cron(1, 11), "B": cron(*range(1, 92, 10))}, leaders="ABAB", required_runs=(21, 81, 91)
    ),
    "hung cron at the first run": CallScenario(
        {"A": (), "B": cron(2)}, dict.fromkeys("AB", (2,)), leaders="AB", required_runs=(2,)
    ),
    "older follower": CallScenario(
        A_FAILS, EVERY_MINUTE, events=((0, "run version 0.2", "B"),), leaders="AB", required_runs=(3,)
    ),
    "paused caller": CallScenario(
        A_FAILS | {"C": cron(1, 2, 3)}, events=((150, "pause", "B"),), leaders="AC", required_runs=(3,)
    ),
    "resumed cron makes up for runs": CallScenario(
        {"A": (*cron(1, 3), call(7, 10, 5), call(7, 45, 5), call(8, 5, 5)), "B": cron(1, 3, 5)}, leaders="ABA"
    ),
    "cron stays late": CallScenario(
        {"A": cron(1, 2) + cron(3, 4, 5, second=20), "B": cron(1, 2, 3, 4, 5)}, leaders="AB"
    ),
    "trial command": CallScenario(A_FAILS, EVERY_MINUTE, events=TIMER_ON_A[1:], leaders="AB"),
    "timer on the leader": CallScenario(A_FAILS, EVERY_MINUTE, events=TIMER_ON_A),
    "timer on both nodes": CallScenario(
        A_FAILS, EVERY_MINUTE, events=(*TIMER_ON_A, (130, "call another job", "B")), leaders="AB"
    ),
    "script on a follower with another schedule": CallScenario(
        {"A": (), "B": cron(2)}, {"A": (2,), "B": (30,)}
    ),
    # A call waits, although the leader's cron works.
    "slow cron": CallScenario({"A": cron(1, 2) + cron(3, second=14.5), "B": cron(1, 2, 3)}),
    "follower's clock is ahead": CallScenario(
        {"A": cron(1, 2, 3, 4), "B": cron(1, 2, 3, 4, second=-19)},
        events=((0, "set the clock 20 s ahead", "B"),),
    ),
    "leader calls another job": CallScenario(A_FAILS, events=((182, "call another job", "A"),)),
    "delay of seconds": CallScenario({"A": cron(1, 5, 7) + cron(3, 9, second=25), "B": cron(1, 3, 5, 7, 9)}),
    "delay of minutes": CallScenario(
        {"A": (*cron(1, 5, 7), call(4, 1, 3), call(10, 1, 9)), "B": cron(1, 3, 5, 7, 9)}
    ),
    "leader calls earlier": CallScenario({"A": (*cron(1, 3), call(4, 1, 5)), "B": cron(1, 3, 5)}),
    "time zones": CallScenario(
        {"A": cron(2), "B": (call(17, 1, 2),)}, dict.fromkeys("AB", (2,)), utc_offsets_min={"B": -15}
    ),
    "new schedule on a follower": CallScenario({"A": cron(1, 4), "B": (*cron(1, 4), call(5, 1, 4))}),
    "new schedule on the leader": CallScenario(A_FAILS, EVERY_MINUTE, events=((150, "reschedule", "A"),)),
    "leader's cron runs the old schedule": CallScenario(
        {"A": cron(2), "B": (call(4, 1, 2),)},
        dict.fromkeys("AB", (4,)),
        events=((0, "overlook a change", "A"),),
    ),
    "script on a follower": CallScenario({"A": cron(1, 2), "B": (*cron(1, 2), call(3, 30, 2))}),
    "command repeated on a follower": CallScenario({"A": cron(1), "B": (*cron(1), call(3, 1, 1))}),
    "cron skips a running job": CallScenario(A_FAILS, duration_s=70),
    "clock step": CallScenario(A_FAILS, events=tuple((150, "set the clock an hour ahead", n) for n in "AB")),
    "offset change on the leader": CallScenario(A_FAILS, events=((150, "change the UTC offset", "A"),)),
    "offset change on a follower": CallScenario(A_FAILS, events=((150, "change the UTC offset", "B"),)),
}


def _mutant(name: str, scenario: str, file: str, old: str, new: str = "False") -> Mutant:
    return Mutant(name, "follow cron", scenario, file, old, new, seeds="tests.simulation.cron_calls")


CALL_MUTANTS = (
    _mutant("a minute is no interval", "dead cron after one minute", PATTERN, "== MINUTE_MS", "< 0"),
    _mutant("the hand-over is too late", "dead cron without a scan", READINESS_MODEL, "= 15_000", "= 35_000"),
    _mutant(
        "the call need not wait", "slow cron", DETECTOR, "values()) >= CALL_TIMEOUT_MS", "values()) >= 0"
    ),
    _mutant(
        "the leader may have had a call",
        "leader calls another job",
        DETECTOR,
        "due_at > self._expects_calls_after",
        "True",
    ),
    _mutant(
        "crontabs are no evidence", "hung cron at the first run", RULE, "is_due_here and is_due_on_caller"
    ),
    _mutant("due only on the caller", "time zones", RULE, "is_due_here and ", ""),
    _mutant(
        "due only on the leader",
        "script on a follower with another schedule",
        RULE,
        " and is_due_on_caller",
        "",
    ),
    _mutant(
        "past calls override crontabs",
        "new schedule on the leader",
        RULE,
        " and self._crontabs_agree(call)",
        "",
    ),
    _mutant(
        "a later call is ignored",
        "leader calls earlier",
        RULE,
        "last_minute_ms == call.shared_minute_ms",
        "True",
    ),
    _mutant(
        "cron has always reloaded",
        "leader's cron runs the old schedule",
        RULE,
        "any(map(self._own.unloaded_path, self._own_lines.get(call.job, ())))",
    ),
    _mutant("a running job is ignored", "cron skips a running job", RULE, "None or is_running", "None"),
    _mutant(
        "one shared run is a schedule",
        "command repeated on a follower",
        PATTERN,
        "if self.period_ms:",
        "if True:",
    ),
    _mutant(
        "unanswered calls give no interval",
        "dead cron after one shared run",
        PATTERN,
        "return has_interval",
        "return False",
    ),
    _mutant(
        "any minute fits", "new schedule on a follower", PATTERN, "elapsed_ms % self.period_ms == 0", "True"
    ),
    _mutant("any second fits", "script on a follower", PATTERN, "return is_on_time(tick_ms) and ", "return "),
    _mutant("a mismatch is forgotten", "delay of seconds", PATTERN, "MISMATCH = 5", "MISMATCH = 0"),
    _mutant(
        "an unanswered call is no mismatch",
        "delay of minutes",
        PATTERN,
        "if self.unanswered_minute_ms:",
        "if False:",
    ),
    _mutant("clock steps are ignored", "clock step", DETECTOR, "gap_ns) >= MIN_CLOCK_STEP_NS", "gap_ns) < 0"),
    _mutant(
        "the leader trusts its clock",
        "offset change on the leader",
        DETECTOR,
        " or now < self._clock_trusted_at",
        "",
    ),
    _mutant(
        "the caller trusts its clock",
        "offset change on a follower",
        DETECTOR,
        "if now < self._clock_trusted_at",
        "if False",
    ),
    _mutant(
        "older agents are ignored", "older follower", DETECTOR, "(self._node, *older_nodes)", "(self._node,)"
    ),
    _mutant(
        "a paused caller takes over",
        "paused caller",
        POLICY,
        "in callers and is_live(c, now, self._lease_ns)",
        "in callers",
    ),
    _mutant(
        "a node without a call takes over",
        "script on a follower with another schedule",
        POLICY,
        "c.node in callers and ",
        "",
    ),
    _mutant("cron recovers at once", "resumed cron makes up for runs", DETECTOR, "now + RECOVERY_NS", "now"),
    _mutant(
        "cron recovers while a call waits",
        "resumed cron makes up for runs",
        DETECTOR,
        "self.calls.has_open_calls",
    ),
    _mutant(
        "a late call is a recovery",
        "cron stays late",
        DETECTOR,
        "request.tick_ms % MINUTE_MS < CALL_TIMEOUT_MS",
        "True",
    ),
    _mutant("a single call recurs", "trial command", EXTERNAL, " if job.recurs(now)}", "}"),
    _mutant(
        "timers do not block",
        "timer on the leader",
        POLICY,
        "all(c.node in callers for callers in jobs)",
        "True",
    ),
    _mutant("a shared timer blocks", "timer on both nodes", EXTERNAL, "node not in job.callers"),
)
