"""How a crontab's entries become shell commands with their guards."""

from dataclasses import replace
from pathlib import Path

import pytest

from leader.jobs.crontab.crontab_file import load_crontab
from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN
from leader.jobs.crontab.guarded_lines import LeaderCommandArguments
from leader.jobs.crontab.ownership import CrontabOwner
from leader.jobs.crontab.parser import split_input
from tests.support.scheduler import NAME, scheduler_crontab
from tests.unit.jobs.crontab.parsed_lines import HOST, parse_command

SYSTEM, PERSONAL = "/etc/cron.d/jobs", "/var/spool/cron/crontabs/app"
ONCE, CSH = "SHELL=/usr/bin/leader-once", "SHELL=/bin/csh"


def line_of(command, settings="", **facts):
    """Return root's line on a host with these facts."""
    return parse_command(command, settings, replace(HOST, **facts))[1]


def test_scheduler_replaces_the_machines_crontabs():
    """Its settings apply before the first line, so every line is guarded."""
    scheduler = scheduler_crontab("")
    host = HOST.with_scheduler(scheduler)
    assert (host.owner_of(NAME), host.owner_of(SYSTEM)) == (CrontabOwner(scheduler.user), None)
    assert load_crontab(NAME, "@daily backup\n", host).lines[0].job


@pytest.mark.parametrize(("sh_is_dash", "shells"), [(True, ["sh", "dash"]), (False, ["dash"])])
def test_only_sh_depends_on_the_machine(sh_is_dash, shells):
    """It is bash on Red Hat."""
    assert list(filter(replace(HOST, sh_is_dash=sh_is_dash).is_dash, ["sh", "dash", "bash"])) == shells


@pytest.mark.parametrize(
    ("installed", "directory"), [([], "/usr"), (["/opt"], "/opt"), (["/opt", "/usr"], "/usr")]
)
def test_advised_shell_is_the_packaged_one_unless_only_another_exists(installed, directory):
    """The packaged path is the same on all nodes."""
    host = replace(
        HOST, has_program=lambda program, _path: program.removesuffix("/bin/leader-once") in installed
    )
    assert host.once_shell == f"{directory}/bin/leader-once"


@pytest.mark.parametrize(
    ("settings", "command", "interpreter", "is_parsed"),
    [
        ("", "job", "sh", True),
        ("SHELL=/bin/bash -l", "job", "bash", True),
        ('SHELL=""', "job", "", False),
        (CSH, "job", "csh", False),
        (f"{ONCE}\nLEADER_SHELL=/bin/bash", "job", "bash", True),
        (f"{ONCE}\nLEADER_GAP=soon", "job", "sh", True),
        (ONCE, "leader once a -- job", "sh", True),
    ],
)
def test_line_is_parsed_only_for_a_known_interpreter(settings, command, interpreter, is_parsed):
    """Under `leader-once`, that is the shell which the guard starts."""
    line = line_of(command, settings)
    assert (line.interpreter, line.script is not None) == (interpreter, is_parsed)


def test_unparsed_line_has_no_calls_variables_or_jobs():
    """Another shell may have another syntax."""
    line = line_of("A=1 leader is-leader && a; leader once b -c b", CSH)
    assert (line.calls, line.assignments, line.incomplete_guards, line.job_scripts) == ([], {}, [], [])


@pytest.mark.parametrize(
    ("settings", "command", "is_guarded"),
    [
        ("", "leader  is-leader && job", True),
        ("", "leader isleader && job", True),
        ("", 'test "$(leader is-leader)" && job', True),
        ("", "leader status", False),
        (ONCE, "job", True),
        (CSH, "leader status", True),
        (CSH, "job", False),
    ],
)
def test_line_is_guarded_if_it_may_intend_a_guard(settings, command, is_guarded):
    """A typo or a line that cannot be parsed must reach the doctor."""
    crontab, line = parse_command(command, settings)
    assert (line.is_guarded, crontab.uses_leader) == (is_guarded, "leader" in settings + command)


def test_guarding_shell_covers_the_whole_line():
    """No command escapes it, and the launcher would be a job of its own."""
    lines = [line_of("leader is-leader && a; b", settings) for settings in ("", ONCE)]
    assert [len(line.incomplete_guards) for line in lines] == [1, 0]
    assert [line_of("leader job catch-up", settings).is_launcher for settings in ("", ONCE)] == [True, False]


def test_jobs_of_a_line_are_its_valid_once_calls_or_the_whole_line():
    """The exit code of a job's script is its result."""
    line = line_of("leader once a -c 'x | y'; leader once b --bad; leader run -- sh -c z")
    assert [job.names for job in line.once_jobs] == [("a",)]
    assert [(job.names, script.text.text) for job, script in line.job_scripts] == [(("a",), "x | y")]
    line = line_of("LEADER_JOB=d x", ONCE)
    assert (line.once_jobs, line.job_scripts) == ([line.job], [(line.job, line.script)])


@pytest.mark.parametrize(("command", "keeps_path"), [("job", True), (". /srv/env; job", False)])
def test_path_is_unknown_after_a_sourced_file(command, keeps_path):
    """The doctor must then report no missing program."""
    assert line_of(command).keeps_path == keeps_path


@pytest.mark.parametrize(
    ("name", "cron", "status", "numbers"),
    [
        (SYSTEM, DEBIAN, Path("/").stat(), [2]),
        (SYSTEM, DEBIAN, None, []),
        (SYSTEM, CRONIE, Path("/").stat(), []),
        (PERSONAL, DEBIAN, Path("/").stat(), []),
    ],
)
def test_late_user_matters_only_in_an_installed_system_crontab_of_debian(name, cron, status, numbers):
    """Other crons look the user up again."""
    host = replace(HOST, cron=cron, is_late_user=lambda user, _status: user != "root")
    crontab = load_crontab(name, "@daily root a\n@daily deploy b\n", host, (), status)
    assert [entry.number for entry in crontab.late_user_entries] == numbers


def test_command_beyond_crons_limit_is_not_parsed_but_keeps_its_name():
    """The job that has stopped can then be reported."""
    longest = "LEADER_JOB=a job ".ljust(DEBIAN.max_command_bytes, "x")
    fitting, too_long = line_of(longest, ONCE), line_of(f"{longest}x", ONCE)
    assert (fitting.script is None, too_long.script is None) == (False, True)
    assert too_long.job.names == ("a",)


def test_syntax_error_comes_from_the_shell_that_runs_the_text():
    """An invalid guard starts no shell."""

    def error_of(command, settings="SHELL=/bin/bash"):
        return line_of(command, settings, check_syntax=lambda shell, text: f"{shell}: {text}").syntax_error

    assert error_of("job (") == "bash: job ("
    assert error_of("dash -c 'job ('") == "dash: job ("
    assert error_of("leader once a -c 'job ('") == "bash: job ("
    assert error_of("job (", f"{ONCE}\nLEADER_GAP=soon") == ""


@pytest.mark.parametrize(("name", "entry", "user"), [(SYSTEM, "root job", "root"), (PERSONAL, "job", "app")])
def test_guarding_shell_gets_the_lines_user_and_valid_variables(name, entry, user):
    """Cron accepts names that no shell passes on."""
    calls = []
    host = replace(HOST, resolve_line=lambda *call: calls.append(call) or LeaderCommandArguments())
    (line,) = load_crontab(name, f"{ONCE}\nA-B=1\n@daily {entry}\n", host).lines
    assert (calls, line.lacks_user) == ([("job", {"SHELL": "/usr/bin/leader-once"}, user)], False)


@pytest.mark.parametrize(
    ("entry", "lacks_user"),
    [
        ("root job", False),
        ("root once", False),
        ("root -n job", False),
        ("root ", False),
        ("mail job", False),
        ("leader job.sh", False),
        ("leader ", False),
        ("deleted job", False),
        ("mail -s hello", True),
        ("leader --help", True),
        ("leader once a -- job", True),
        ("unknown --all", True),
        ("unknown >/log", True),
        ("cd /srv", True),
        ("backup all", True),
        ("/opt/job all", True),
    ],
)
def test_user_column_that_holds_a_command_is_parsed_as_one(entry, lacks_user):
    """`mail` is a user and a program, and `backup` only a program."""
    host = replace(
        HOST,
        cron=replace(DEBIAN, allows_empty_commands=True),
        is_user={"root", "mail", "leader"}.__contains__,
        has_program=lambda program, _path: program in ("mail", "backup"),
    )
    (line,) = load_crontab(SYSTEM, f"@daily {entry}\n", host).lines
    assert (line.lacks_user, line.entry.user) == (lacks_user, "" if lacks_user else entry.split()[0])


@pytest.mark.parametrize(
    ("cron", "text", "expected"),
    [
        (DEBIAN, r"date +\%F", ("date +%F", "")),
        (DEBIAN, r"mail%one%5\%", ("mail", "one\n5%\n")),
        (DEBIAN, "mail%one%", ("mail", "one\n")),
        (BUSYBOX, r"date +%F \%", (r"date +%F \%", "")),
    ],
)
def test_percent_sign_begins_the_input_except_under_busybox(cron, text, expected):
    """The input always ends with one line break."""
    assert split_input(text, cron) == expected


@pytest.mark.parametrize(
    ("cron", "command", "text", "stray_percents"),
    [
        (DEBIAN, r"echo \$A 5\%", r"echo \$A 5%", 0),
        (DEBIAN, r"mail root%5\% done", "mail root", 0),
        (DEBIAN, "mail user1%hello", "mail user1", 0),
        (DEBIAN, "mail root%", "mail root", 0),
        (DEBIAN, "job # up to 5%", "job # up to 5", 0),
        (DEBIAN, "date +%F-%T", "date +%F-%T", 2),
        (DEBIAN, "prune 5%", "prune 5%", 1),
        (DEBIAN, "echo 'a%b'", "echo 'a%b'", 1),
        (BUSYBOX, r"date +%F \%", r"date +%F \%", 0),
        (DEBIAN, "a &amp;&amp; echo “b” '&gt;' # &lt;", "a && echo \"b\" '&gt;' # &lt;", 0),
    ],
)
def test_command_is_parsed_as_it_was_meant(cron, command, text, stray_percents):
    """A `%` that was meant as text stays, and is noted. Pasted characters are replaced outside quotes."""
    line = line_of(command, cron=cron)
    assert (line.script.text.text, len(line.stray_percents)) == (text, stray_percents)
