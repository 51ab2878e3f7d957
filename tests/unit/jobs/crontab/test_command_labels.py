"""The labels that tell jobs with generated names apart."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from leader.jobs.crontab.command_labels import (
    DISTINCT_CHARS,
    JobLabel,
    distinct_labels,
    job_labels,
    shorten_command,
)
from leader.model.job_status import JobStatus, JobStatusReport
from tests.unit.display.job_examples import LINE


@pytest.mark.parametrize(
    ("command", "label"),
    [
        ("/usr/bin/php /var/www/bin/console app:stock >> /dev/null 2>&1", "console app:stock"),
        ("cd /srv && TOKEN=x nice -n 5 venv/bin/python3 manage.py purge 2>err", "manage.py purge"),
        ("bash -l -c 'cd /app && bundle exec bin/rake db:trim RAILS_ENV=live 2>&1'", "rake db:trim"),
        ("php -d memory_limit=1G -f /srv/cron.php", "cron.php"),
        ("flock -w 5 /run/a.lock /opt/sync --config=/etc/sync/eu.conf", "sync --config=eu.conf"),
        ("flock /run/a.lock -c 'sync.sh eu'", "sync.sh eu"),
        ("sh /opt/report.sh -c weekly", "report.sh -c weekly"),
        ("leader is-leader && ./yii cache/flush", "yii cache/flush"),
        ("leader once dump --overlap skip -- pg_dump shop | gzip > /b/x.gz", "pg_dump shop; gzip"),
        ("curl -fsS https://shop.example/cron/feeds?part=2", "curl -fsS feeds?part=2"),
        ("leader is-leader && echo größe 2 > /tmp/x # note", "echo größe 2"),
        ('logger "alive at $(date)" `hostname`', "logger alive at $(date) `hostname`"),
        ("sh -c 'tar cf /backup/$(date +%Y/%m).tar'", "tar cf $(date +%Y/%m).tar"),
        ("dump $(/bin/date) $(pwd)/out", "dump $(/bin/date) out"),
        ("$(cat /etc/program) now", "$(cat /etc/program) now"),
        ("A=1", ""),
    ],
)
def test_label_has_no_guard_setting_directory_or_redirection(command: str, label: str) -> None:
    """Wrappers are left out too."""
    assert shorten_command(command) == label


@pytest.mark.parametrize(
    "template",
    [
        "cd /srv/{}/current && php artisan schedule:run",
        "QUEUE={} rake jobs:work",
        "console app:queue:process --env=prod --no-debug --queue={}",
        "docker compose exec -T web python manage.py update_search_index_{} --verbosity 0",
        "/opt/a-script-with-a-long-name-for-{}.sh",
    ],
)
def test_similar_commands_differ_at_the_start_of_their_narrow_labels(template: str) -> None:
    """The difference may be far to the right, or in a part that labels usually lack."""
    labels = distinct_labels({word: template.format(word) for word in ("shop", "blog", "wiki")})
    for word, label in labels.items():
        assert word in label.text
        assert word in label.narrow_text[:DISTINCT_CHARS]


def test_only_jobs_with_generated_names_get_a_label() -> None:
    """A chosen name may look generated, and a crontab may be unreadable."""
    lines = [replace(LINE, guard="leader-once", number=number) for number in range(3)] + [LINE]
    names = "php-abcdefghij", "db-statistics", "php-unreadable", "web-statistics"
    report = JobStatusReport(
        "a", 0, tuple(JobStatus(n, lines=(line,)) for n, line in zip(names, lines, strict=True))
    )
    labels = job_labels(report, {lines[0]: "php a.php", lines[1]: "LEADER_JOB=db-statistics stats"})
    assert labels == {(names[0], "default"): JobLabel("a.php", "a.php"), (names[2], "default"): JobLabel()}


PARTS = st.sampled_from(
    [*" '\"\\;|&()<>=/$`#2é…", "sh ", "-c ", "flock ", "leader ", "-- ", "php ", "a" * 21]
)


@given(st.lists(st.lists(PARTS).map("".join), max_size=4))
def test_any_printable_commands_get_printable_labels(commands: list[str]) -> None:
    """No multi-byte character is split."""
    assert all("".join(label).isprintable() for label in distinct_labels(dict(enumerate(commands))).values())
