"""The short forms of commands in the column COMMAND."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from leader.jobs.crontab.short_commands import short_commands, shorten_command
from leader.model.job_status import JobStatus, JobStatusReport
from tests.unit.display.job_examples import LINE


@pytest.mark.parametrize(
    ("command", "shortened"),
    [
        ("/usr/bin/php /var/www/bin/console app:stock >> /dev/null 2>&1", "console app:stock"),
        ("cd /srv && TOKEN=x nice -n 5 venv/bin/python3 manage.py purge 2>err", "manage.py purge"),
        ("bash -l -c 'cd /app && bundle exec bin/rake db:trim RAILS_ENV=live 2>&1'", "rake db:trim"),
        ("php -d memory_limit=1G -f /srv/cron.php", "cron.php"),
        ("flock -w 5 /run/a.lock /opt/sync --config=/etc/sync/eu.conf", "sync --config=eu.conf"),
        ("flock /run/a.lock -c 'sync.sh eu'", "sync.sh eu"),
        ("sh /opt/report.sh -c weekly", "report.sh -c weekly"),
        ("leader is-leader && ./yii cache/flush", "yii cache/flush"),
        ("leader once dump --overlap skip -- pg_dump shop | gzip > /b/x.gz", "pg_dump shop | gzip"),
        ("curl -fsS https://shop.example/cron/feeds?part=2", "curl -fsS feeds?part=2"),
        ("leader is-leader && echo größe 2 > /tmp/x # note", "echo größe 2"),
        ('logger "alive at $(date)" `hostname`', "logger alive at $(date) `hostname`"),
        ("sh -c 'tar cf /backup/$(date +%Y/%m).tar'", "tar cf $(date +%Y/%m).tar"),
        ("dump $(/bin/date) $(pwd)/out", "dump $(/bin/date) out"),
        ("$(cat /etc/program) now", "$(cat /etc/program) now"),
        ("dump `/bin/date`", "dump `/bin/date`"),
        ("load <input >log now", "load now"),
        ("rake db:trim days=3 --DAYS=3", "rake db:trim days=3 --DAYS=3"),
        ("git log -- src", "git log -- src"),
        ("sh report.sh -c", "report.sh -c"),
        ("python3 -c pass", "python3 -c pass"),
        ("expand { a }", "expand { a }"),
        ("A=1", ""),
        ("flock -h", "flock -h"),
        ("dump /srv/`/bin/date`", "dump /srv/`/bin/date`"),
    ],
)
def test_short_command_has_no_guard_setting_directory_or_redirection(command: str, shortened: str) -> None:
    """Wrappers are left out too."""
    assert shorten_command(command) == shortened


@pytest.mark.parametrize(
    ("command", "shortened"),
    [
        ("du /srv 2>&1 | gzip > /b/x.gz", "du /srv | gzip"),
        ("cd /srv && make && notify || page", "make && notify || page"),
        ("a & b; c &", "a & b; c"),
        ("a || echo failed | mail root", "a || mail root"),
        ("a || exit 1; b", "a; b"),
        ("a && cd /srv && b", "a && b"),
        ("(a; b)", "(a; b)"),
        ("{ a; b; } > /tmp/log", "(a; b)"),
        ("(cd /srv; a) | b", "a | b"),
        ("a && { b; c; }", "a && (b; c)"),
        ("sh -c 'a; b' | c", "(a; b) | c"),
        ("flock /run/a.lock -c 'a | b'", "(a | b)"),
        ("find . -exec rm {} + && echo '|' | wc", "find . -exec rm {} + && wc"),
        ("echo a && echo b", "echo a && echo b"),
    ],
)
def test_short_command_keeps_its_operators(command: str, shortened: str) -> None:
    """A semicolon that the line lacks would suggest that the guard covers only the first command."""
    assert shorten_command(f"leader is-leader && {command}") == shortened


@pytest.mark.parametrize(
    ("command", "shortened"), [("sh -c 'a; b'", "a; b"), ("(a; b)", "(a; b)"), ("sh -c 'a\nb'", "a; b")]
)
def test_only_command_of_a_line_keeps_only_its_own_brackets(command: str, shortened: str) -> None:
    """Nothing beside it could be mistaken for a part of it."""
    assert shorten_command(command) == shortened


def shorten_all(commands: dict[str, str]) -> list[str]:
    """Shorten the commands of these jobs together. An empty one is unreadable."""
    lines = [replace(LINE, number=number) for number in range(len(commands))]
    jobs = tuple(JobStatus(name, lines=(line,)) for name, line in zip(commands, lines, strict=True))
    by_line = dict(zip(lines, commands.values(), strict=True))
    return list(short_commands(JobStatusReport("a", 0, jobs), by_line).values())


def test_equal_short_commands_begin_with_a_word_that_was_left_out() -> None:
    """They would look like a duplicated line. A job's own name already tells it apart."""
    sites = {f"php-{site}": f"cd /srv/{site} && php artisan schedule:run" for site in ("shop", "blog")}
    named = {name: f"leader once {name} -- sync" for name in ("eu", "us")}
    assert shorten_all(sites | named | {"unreadable": ""}) == [
        *("shop: artisan schedule:run", "blog: artisan schedule:run", "sync", "sync")
    ]


def test_words_of_the_guard_never_tell_two_commands_apart() -> None:
    """These are the two lines of the README's quick start."""
    commands = {"date-aaaaaaaaaa": "leader is-leader && date", "report": "LEADER_JOB=report date"}
    assert shorten_all(commands) == ["date", "date"]


def test_deeply_nested_line_does_not_exhaust_the_stack() -> None:
    """Its innermost commands are left out."""
    assert shorten_command("a; " + "(" * 5000 + "b") == "a"


PARTS = st.sampled_from(
    [*" '\"\\;|&(){}<>=/$`#2é…", "sh ", "-c ", "flock ", "leader ", "-- ", "php ", "a" * 21]
)


@given(st.lists(PARTS).map("".join))
def test_any_printable_command_stays_printable_and_gains_no_semicolon(command: str) -> None:
    """No multi-byte character is split."""
    shortened = shorten_command(command)
    assert shortened.isprintable()
    assert ";" in command or ";" not in shortened


def test_chosen_name_needs_no_distinguishing_word() -> None:
    """The name already tells the two jobs apart."""
    assert shorten_all({f"job{n}": f"LEADER_JOB=job{n} /srv/site{n}/sync" for n in (1, 2)}) == [
        "sync",
        "sync",
    ]
