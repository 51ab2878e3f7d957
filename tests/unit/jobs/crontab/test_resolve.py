"""A guard's arguments in a crontab get the names and errors that the guard itself would find."""

import shlex

import pytest

from leader.jobs.crontab.guarded_lines import LeaderCommandArguments
from leader.jobs.crontab.resolve import resolve_call, resolve_line


def resolve(call, fallback=None):
    """Parse the words after `leader`."""
    command, *arguments = shlex.split(call)
    return resolve_call(command, arguments, fallback)


@pytest.mark.parametrize(
    ("call", "names", "values"),
    [
        ("is-leader", ("default",), {}),
        ("is-leader db --timeout 2s", ("db",), {"--timeout": "2s"}),
        ("is-leader --help", ("default",), {}),
        ("once backup --election db -- dump", ("backup",), {"--election": "db"}),
        ("once backup -c dump", ("backup",), {"-c": "dump"}),
        ("once --help", (), {}),
        ("run db --grace 5s -- serve", ("db",), {"--grace": "5s"}),
        ("fence /srv/term -- dump", ("/srv/term",), {}),
        ("fence /srv/term --term 7 -- dump", ("/srv/term",), {"--term": "7"}),
        ("status --unknown", (), {}),
    ],
)
def test_valid_call_has_its_names_and_options(call, names, values):
    """A call for help, or of another command, has nothing to check."""
    assert resolve(call) == LeaderCommandArguments(names, values)


@pytest.mark.parametrize(
    ("call", "mentioned"),
    [
        ("is-leader --timeout soon", "--timeout"),
        ("is-leader --for long", "--for"),
        ("once backup --gap soon -- dump", "--gap"),
        ("once back/up -- dump", "job"),
        ("once backup --election d/b -- dump", "election"),
        ("once backup -- cd /srv", "leader once backup -c"),
        ("once backup -c ' '", "the line is empty"),
        ("run --grace soon -- serve", "--grace"),
        ("run db web -- serve", "leave out 'web'"),
        ("run -- cd /srv", "cd"),
        ("fence -- dump", "file"),
        ("fence /srv/term --timeout soon -- dump", "--timeout"),
        ("fence /srv/term --term new -- dump", "term"),
        ("fence /srv/term --refused-exit no -- dump", "--refused-exit"),
        ("fence /srv/term -- cd /srv", "cd"),
    ],
)
def test_invalid_call_has_an_error_that_names_the_argument(call, mentioned):
    """The doctor shows it, and the scanner lists the job as refused."""
    assert mentioned in resolve(call).error.lower()


def test_other_command_is_left_to_the_fallback():
    """Only the doctor can afford to load the parser of all commands."""
    assert resolve("status -v", lambda command, arguments: (command, arguments)) == ("status", ["-v"])


def test_line_under_the_guarding_shell_gets_its_name_or_error():
    """A line that is a single `leader once` names its own job."""
    job = resolve_line("LEADER_JOB=backup dump", {"LEADER_ELECTION": "db"})
    assert (job.names, job.values["--election"], job.shell, job.error) == (("backup",), "db", "/bin/sh", "")
    assert "job" in resolve_line("LEADER_JOB=back/up dump", {}).error.lower()
    assert "election" in resolve_line("dump", {"LEADER_ELECTION": "d/b"}).error.lower()
    assert resolve_line("leader once backup -- dump", {}) is None
