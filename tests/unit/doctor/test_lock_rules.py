"""`flock` in guarded crontab lines."""

import pytest

from tests.support.doctor import check_text
from tests.unit.doctor.crontab_cases import EVERY, HOST
from tests.unit.doctor.test_crontab_pitfalls import GUARDED, diagnose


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
