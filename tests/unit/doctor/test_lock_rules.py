"""`flock` in guarded crontab lines."""

import pytest

from leader.cli.crontab_files import check_files
from leader.jobs.crontab.crontab_file import CrontabFile
from tests.support.doctor import check_text
from tests.unit.doctor.crontab_cases import EVERY, HOST
from tests.unit.doctor.crontab_findings import GUARDED, diagnose


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (GUARDED + "LEADER_JOB=sync flock -n /run/a.lock job", "warning flock"),
        (GUARDED + "nice /usr/bin/flock -xn /run/a.lock -c job", "warning flock"),
        (GUARDED + "flock --timeout 5 /run/a.lock job -s", "warning flock"),
        (EVERY + "leader once a -- flock --nonblock /run/a.lock job", "warning flock"),
        (EVERY + "flock -n /run/a.lock leader once a --overlap skip -- job", "warning flock"),
        (EVERY + "flock /run/a.lock -c 'leader once a -- job'", "warning flock"),
        (GUARDED + "flock /run/a.lock job -n", "info flock"),
        (GUARDED + "flock -n -E 0 /run/a.lock job", "info flock"),
        (GUARDED + "(flock -n 9 || exit 0; job) 9>/run/a.lock", "info flock"),
        (GUARDED + "LEADER_OVERLAP=skip flock -n /run/deploy.lock job", ""),
        (EVERY + "leader once a --overlap skip -- flock -n /run/deploy.lock job", ""),
        (GUARDED + "LEADER_OVERLAP=wait flock -n /run/deploy.lock job", ""),
        (GUARDED + "LEADER_LOCK=db flock -n /run/deploy.lock job", ""),
        (GUARDED + "flock -s /run/deploy.lock job", ""),
        (GUARDED + "job flock -n", ""),
        (EVERY + "leader is-leader && flock -n /run/a.lock job", ""),
    ],
)
def test_flock_is_a_warning_if_it_causes_false_alerts(text: str, expected: str) -> None:
    """Otherwise it is a note, unless the lock has another purpose."""
    assert diagnose(text) == expected


@pytest.mark.parametrize(
    ("prefix", "setting"), [(GUARDED, "LEADER_OVERLAP=skip"), (EVERY + "leader once a -- ", "--overlap skip")]
)
def test_flock_remedy_names_the_setting_of_the_lines_guard(prefix: str, setting: str) -> None:
    """The other one would have no effect."""
    assert setting in check_text("stdin", prefix + "flock -n /run/a.lock job\n", (), HOST)[0].remedy


def flock_remedies(*texts: str) -> list[str]:
    """Check these crontabs together, and return the remedies for flock."""
    files = [CrontabFile(f"draft{number}", f"{text}\n".encode()) for number, text in enumerate(texts)]
    return [finding.remedy for finding in check_files(files, (), HOST) if finding.code == "crontab-flock"]


@pytest.mark.parametrize(
    "other",
    [
        GUARDED + "flock -w 3600 '/run/import' job nightly",
        GUARDED + "(flock -n 9 && job nightly) 9>/run/import",
        EVERY + "flock /run/import leader once nightly -- job",
        EVERY + "flock /run/import job unguarded",
    ],
)
def test_lock_that_different_jobs_share_becomes_a_cluster_lock(other: str) -> None:
    """LEADER_OVERLAP=skip would let them run together. They may be in different files."""
    line = GUARDED + "LEADER_JOB=hourly flock -n /run/import job"
    for texts in ([f"{other}\n{line}"], [line, other]):
        assert {"LEADER_LOCK" in remedy for remedy in flock_remedies(*texts)} == {True}


@pytest.mark.parametrize(
    "other", ["@daily LEADER_JOB=a flock -n /run/a job", "@daily flock -n /run/a2 job", "# flock /run/a job"]
)
def test_lock_of_one_job_is_replaced(other: str) -> None:
    """The job's other line, a similar path and a comment do not share it."""
    remedies = flock_remedies(f"{GUARDED}LEADER_JOB=a flock -n /run/a job\n{other}")
    assert {remedy.split()[0] for remedy in remedies} == {"replace"}


@pytest.mark.parametrize(("setting", "count"), [("LEADER_OVERLAP=skip", 2), ("LEADER_LOCK=db", 0)])
def test_only_a_cluster_lock_ends_the_advice_for_a_shared_flock(setting: str, count: int) -> None:
    """Skipping keeps a job apart only from itself."""
    assert len(flock_remedies(*(f"{GUARDED}{setting} flock /run/db job {name}" for name in "ab"))) == count


def test_laravel_scheduler_is_advised_never_to_skip() -> None:
    """That also holds for the replacement of its flock."""
    scheduler = "/usr/bin/php /srv/app/artisan schedule:run"
    assert diagnose(GUARDED + scheduler) == ""
    assert diagnose(f"{GUARDED}LEADER_OVERLAP=skip {scheduler}") == "info skipped-tasks"
    assert diagnose(f"{EVERY}leader once app --overlap skip -- {scheduler}") == "info skipped-tasks"
    (remedy,) = flock_remedies(f"{GUARDED}flock -n /run/app {scheduler}")
    assert remedy.startswith("remove flock, let the runs overlap")
