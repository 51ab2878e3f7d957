"""Example jobs: never run, disabled, guarded by is-leader, and failing."""

from dataclasses import replace

from leader.model.job_status import (
    JobCrontabLineView,
    JobDisableRecord,
    JobRunSummary,
    JobStatus,
    JobStatusReport,
)
from leader.problems.model import Problem, ProblemReport
from tests.support.job_words import job_words

WALL_MS = 1_795_593_130_000
"""2026-11-25, 07:52:10."""
NEXT_MS = WALL_MS + 3_600_000
LINE = JobCrontabLineView(
    "/etc/cron.d/jobs", 2, "root", "once", "0 2 * * *", "UTC", True, NEXT_MS, ("web-2",)
)
FAILED = JobRunSummary("run", "failed", "web-1", 7, WALL_MS - 61_000, 900, 75, False)
SCHEDULED = JobStatus("archive", lines=(LINE,), next_run_ms=NEXT_MS)
JOBS = JobStatusReport(
    "web-2",
    WALL_MS,
    (
        SCHEDULED,
        replace(
            SCHEDULED,
            job="invoices",
            disabled=JobDisableRecord(WALL_MS, NEXT_MS, "audit", "root", "web-1"),
            last_result=replace(FAILED, state="done", code=0),
            recent=("disabled", "done"),
        ),
        replace(SCHEDULED, job="python3-5ge4jrtqge", lines=(replace(LINE, guard="is-leader"),)),
        replace(
            SCHEDULED, job="send-mails", failure=FAILED, runs=(FAILED,), recent=("failed", "missed", "done")
        ),
    ),
)
PROBLEMS = ProblemReport(
    "web-2",
    WALL_MS,
    (Problem("failed", **job_words("send-mails", "failed on web-1"), election="default", job="send-mails"),),
)
TASKS = ("invoices", "stock", "sitemap")
UNNAMED_COMMANDS = {
    replace(LINE, guard="leader-once", number=number): f"/usr/bin/php /srv/bin/console app:{task} >/dev/null"
    for number, task in enumerate(TASKS, 9)
}
UNNAMED = replace(
    JOBS,
    jobs=tuple(
        replace(SCHEDULED, job=f"php-{letter * 10}", lines=(line,))
        for letter, line in zip("abc", reversed(UNNAMED_COMMANDS), strict=True)
    ),
)
"""Jobs with generated names, which sort in the reverse order of their lines."""
