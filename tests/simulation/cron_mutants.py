"""Mutants of the rules by which leadership follows cron, and the scenarios that kill them."""

from tests.simulation.cron_seeds import CronScenario
from tests.simulation.mutants import PREFERENCE, Mutant

POLICY = "leader/cron_failover/policy.py"
DETECTOR = "leader/cron_failover/detector.py"
READINESS_MODEL = "leader/model/cron_readiness.py"
STOP_A, HANG_A = ("stop cron", "A"), ("hang cron", "A")

SCENARIOS = {
    "dead cron": CronScenario((STOP_A,), preempt=True),
    "two dead crons": CronScenario((STOP_A, ("stop cron", "B"))),
    "missing crontab": CronScenario((("remove crontab", "A"),)),
    "hung cron": CronScenario((HANG_A,)),
    "two hung crons": CronScenario((HANG_A, ("hang cron", "B"))),
    "recovered cron": CronScenario((HANG_A, ("repair", "A")), without_crontab="BC"),
    "cron restart": CronScenario((("restart cron", "A"),)),
    "late successor": CronScenario((STOP_A, ("repair", "B")), without_crontab="BC"),
    "failover": CronScenario((("crash", "A"),), without_crontab="B"),
    "hooks": CronScenario((STOP_A,), hooked=True),
    "guard": CronScenario((("connect guard", "A"), STOP_A)),
    "timer job": CronScenario((("run timer job", "A"), STOP_A)),
    "mixed versions": CronScenario((STOP_A,), preempt=True, older="B"),
    "operator": CronScenario((("choose", "C"),), without_crontab="C"),
    "unknown leader": CronScenario((("choose", "A"), STOP_A), unreadable="A"),
    "unknown successor": CronScenario((STOP_A,), unreadable="B"),
    "no cron jobs": CronScenario((("step down", "A"),), preempt=True, unreadable="C", without_crontab="ABC"),
}


def _mutant(name: str, scenario: str, file: str, old: str, new: str = "False") -> Mutant:
    return Mutant(name, "follow cron", scenario, file, old, new, seeds="tests.simulation.cron_seeds")


CRON_MUTANTS = (
    _mutant(
        "dead cron is unknown",
        "two dead crons",
        DETECTOR,
        "return CronReadiness.NO_DAEMON",
        "return CronReadiness.UNKNOWN",
    ),
    _mutant(
        "no crontab is unknown",
        "missing crontab",
        DETECTOR,
        "CronReadiness.NO_LINES",
        "CronReadiness.UNKNOWN",
    ),
    _mutant(
        "unknown cron is evidence",
        "unknown leader",
        DETECTOR,
        "CronReadiness.UNKNOWN",
        "CronReadiness.NO_LINES",
    ),
    _mutant("silent cron is found late", "hung cron", READINESS_MODEL, "= 15_000", "= 35_000"),
    _mutant(
        "cron stays silent",
        "recovered cron",
        DETECTOR,
        "self.evidence.silent_at = self._recovers_at = None",
        "pass",
    ),
    _mutant(
        "no limit for silent cron",
        "two hung crons",
        POLICY,
        "cron.silent_term > self.memory.silent_term",
    ),
    _mutant("no grace for cron", "cron restart", POLICY, "GRACE_NS = 9000", "GRACE_NS = 1000"),
    _mutant("a new cron takes over", "late successor", POLICY, "READY_MS = 30_000", "READY_MS = 1000"),
    _mutant(
        "an unknown cron takes over",
        "unknown successor",
        POLICY,
        "cron.state is CronReadiness.READY",
        "not cron.state.is_fault",
    ),
    _mutant("claims ignore cron", "failover", PREFERENCE, "return (ranks_last, ", "return (False, "),
    _mutant("preemption ignores cron", "dead cron", PREFERENCE, " and not c.ranks_last", ""),
    _mutant("cron overrides hooks", "hooks", POLICY, "observed.has_hooks"),
    _mutant("cron overrides a guard", "guard", POLICY, "observed.has_guard"),
    _mutant(
        "cron overrides timers", "timer job", POLICY, "all(c.node in callers for callers in jobs)", "True"
    ),
    _mutant("cron ignores older agents", "mixed versions", POLICY, "_cron(other) is None"),
    _mutant("cron overrides the operator", "operator", POLICY, "self.on_chosen(now)", "pass"),
    _mutant("no alert for cron", "hooks", POLICY, "term and self._is_due(led_since, now)"),
    _mutant("cron ranks without cron jobs", "no cron jobs", POLICY, "self._others_have_lines or", "True or"),
)
