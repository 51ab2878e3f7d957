"""Rule 3 of `checker.py`: compare what each responsive agent shows with what is really going on."""

import re
from collections.abc import Callable

from leader.base.durations import MINUTE_MS, SECOND_MS
from tests.virtual.accidents.faults import is_candidate, lacks_program
from tests.virtual.accidents.violations import Rule, Violation
from tests.virtual.accidents.workload import CANARY, with_program_names

NO_SPARE_DELAY_MS = 10 * MINUTE_MS + 30 * SECOND_MS
PROGRAM_DELAY_MS = 3 * MINUTE_MS + 30 * SECOND_MS


class DisplayChecker:
    """Collects the first violation for each rule and subject. Call `inspect` once a minute."""

    def __init__(self, cluster) -> None:
        self._cluster = cluster
        self._had_spare_ms = self._had_programs_ms = cluster.wall_ms()
        self.violations: list[Violation] = []

    def inspect(self, stopped: list[str], is_alert_overdue: Callable[[], bool] = lambda: False) -> None:
        """Read the displays, given the jobs that have been unable to start for too long."""
        cluster = self._cluster
        if sum(map(_could_run_jobs, cluster.machines)) > 1:
            self._had_spare_ms = cluster.wall_ms()
        if not any(lacks_program(it) for it in cluster.machines if is_candidate(it)):
            self._had_programs_ms = cluster.wall_ms()
        for machine in (machine for machine in cluster.machines if machine.is_agent_responsive):
            verdict = machine.get("/v1/verdict")
            # The canary's failure is the test's own doing, and must not cover up anything else.
            is_ok = not verdict["is_pending"] and all(
                with_program_names(p["job"]) == CANARY for p in verdict["problems"]
            )
            if is_ok and set(stopped) - {CANARY}:
                self._record(Rule.OK_WITHOUT_JOBS, machine.name)
            if is_ok and cluster.wall_ms() - self._had_spare_ms > NO_SPARE_DELAY_MS:
                self._record(Rule.OK_WITHOUT_SPARE, machine.name)
            if is_ok and cluster.wall_ms() - self._had_programs_ms > PROGRAM_DELAY_MS:
                self._record(Rule.OK_WITHOUT_JOBS, f"{machine}, although a program is missing")
            if is_alert_overdue() and (is_ok or _shows_alert_delivery(machine)):
                self._record(Rule.OK_WITHOUT_ALERTS, machine.name)
            if stopped and not verdict["is_pending"] and not _is_critical(verdict):
                for job in _jobs_shown_as_fine(machine).intersection(stopped):
                    self._record(Rule.JOB_SHOWN_FINE, job)

    def _record(self, rule: Rule, subject: str) -> None:
        if not any((it.rule, it.subject) == (rule, subject) for it in self.violations):
            self.violations.append(Violation(rule, subject, self._cluster.time))


def _could_run_jobs(machine) -> bool:
    return is_candidate(machine) and machine.cron.is_running


def _is_critical(verdict) -> bool:
    """Return whether the verdict says that no job can start, which then holds for every job below it."""
    return any(problem["severity"] == "critical" for problem in verdict["problems"])


def _shows_alert_delivery(machine) -> bool:
    safeguards = machine.get("/v1/safeguards")["safeguards"]
    return any(each["name"] == "alert-delivery" and each["state"] == "on" for each in safeguards)


def _jobs_shown_as_fine(machine) -> set[str]:
    lines = with_program_names(machine.output_of("leader jobs")).splitlines()
    header, *rows = (re.split(r"\s{2,}", line) for line in lines)
    jobs = (dict(zip(header, row, strict=False)) for row in rows)
    return {
        job["JOB"] for job in jobs if job.get("STATE") in ("done", "ended", "-") and job["PROBLEM"] == "-"
    }
