"""What `leader cron` refuses before it starts anything."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from leader.base.capacity import MAX_LINES
from leader.cli.cron.check import load_checked_crontab
from leader.errors import ConfigurationError

PROGRAMS = Path(sys.executable).parent
GOOD = "0 3 * * * LEADER_JOB=report echo grün\n"


@pytest.fixture
def check(tmp_path, monkeypatch):
    """Provide a function that checks a crontab, and returns its lines."""
    monkeypatch.setenv("PATH", f"{PROGRAMS}:{os.defpath}")

    def check_content(content: bytes):
        file = tmp_path / "crontab"
        file.write_bytes(content)
        file.chmod(0o777)
        return load_checked_crontab(str(file), "/run/a.sock", os.getpid(), needs_configuration=False)[1]

    return check_content


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("61 * * * * a", "'61'"),
        ("0 22-2,5 * * * a", "'22-2,5'"),
        ("0 5-0 * * * a", "'5-0'"),
        ("*5 * * * * a", "'*5'"),
        ("*/5 * * * * * a", "sixth"),
        ("0 0 3 * * 1 a", "six fields"),
        ("0 0 3 * * MON-FRI a", "six fields"),
        ("@every 5m a", "@every"),
        ("@reboot a", "@reboot"),
        ("0 3 * * * root /srv/a", "no user column"),
        ("0 3 * * * date +%F", "\\%"),
        ("0 3 * * * echo 50% done", "\\%"),
        ("0 3 * * * rm -r /data/%old", "\\%"),
        ('0 3 * * * echo "a', "shell"),
        ("0 3 * * * a\0b", "NUL"),
        ("0 3 * * * LEADER_CATCH_UP=soon a", "'soon'"),
        ("0 3 * * * leader once $NAME -- a", "name"),
        ("0 3 * * * LEADER_SOCKET=/run/b.sock a", "another agent"),
        ("CRON_TZ=Europe/Berln", "'Europe/Berln'"),
        ("CRON_TZ=Europe", "'Europe'"),
        ("SHELL=bash", ": SHELL is 'bash'"),
        ("SHELL=/bin/absent", "'/bin/absent'"),
        ("LEADER_RETRIES=many", "'many'"),
        ("LEADER_RETRYS=1", "LEADER_RETRIES"),
        ("LEADER_ON_TROUBLE=mail", "environment"),
        ("LEADER_KEEP_OUTPUT=true", "environment"),
    ],
)
def test_bad_line_gets_one_sentence_with_its_number(check, line, cause):
    """The lines below a bad variable add none."""
    with pytest.raises(ConfigurationError) as refusal:
        check(f"# jobs\n{line}\n{GOOD}@daily true\n".encode())
    (sentence,) = refusal.value.problems
    assert cause in sentence.partition("/crontab:2")[2]


@pytest.mark.parametrize(
    "line",
    [
        "SHELL=/opt/absent/leader-once\n* * * * * a",
        "CRON_TZ=CET-1CEST,M3.5.0,M10.5.0/3\nMAILTO=\n@daily a",
        "0 0 * * sat-sun date +\\%Y/\\%m # 50% faster",
        "0 0 * * * sendmail root%Hello,%50% are done",
        "0 0 * * * apt-get update",
        "0 0 * * * /not/copied/yet",
        "0 0 * * * leader once own -- a",
        "0 0 * * * leader is-leader && a",
    ],
)
def test_valid_line_is_accepted(check, line):
    """That includes the guards of a machine's crontab."""
    assert len(check(line.encode())) == 1


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
def test_encoding_line_ends_and_a_missing_final_newline_change_nothing(check, encoding, newline):
    """Generated job names stay the same too."""
    text = f"MODE=full\n{GOOD}@hourly true\n"
    assert check(text.strip().replace("\n", newline).encode(encoding)) == check(text.encode())


def test_more_jobs_than_the_agent_monitors_are_refused(check):
    """Their missed runs would go unreported."""
    with pytest.raises(ConfigurationError, match=f":{MAX_LINES + 1}: "):
        check(GOOD.encode() * (MAX_LINES + 1))


def run_cron(directory: Path, *arguments: str, **variables: str):
    """Run the command with only these variables, and with the directories inside `directory`."""
    (directory / "crontab").write_text(GOOD)
    environment = {"LEADER_RUNTIME_DIR": "run", "LEADER_STATE_DIR": "state", **variables}
    command = [PROGRAMS / "leader", "cron", *arguments]
    return subprocess.run(
        command, cwd=directory, env=environment, capture_output=True, text=True, check=False
    )


def test_check_needs_no_configuration_and_writes_nothing(directory):
    """An image's build has neither servers nor a runtime directory."""
    assert run_cron(directory, "--check", "crontab").returncode == 0
    assert run_cron(directory, "--check", "absent").returncode == 78
    assert [path.name for path in directory.iterdir()] == ["crontab"]


@pytest.mark.parametrize(
    ("variable", "value", "cause"),
    [
        ("LEADER_QUORUM", "", "LEADER_QUORUM"),
        ("LEADER_KEEP_OUTPUT", "maybe", "LEADER_KEEP_OUTPUT"),
        ("LEADER_MAX_RUN", "long", "LEADER_MAX_RUN"),
        ("LEADER_ELECTION", "absent", "no election"),
        ("TZ", "Europe/Berln", "tzdata"),
        ("LEADER_RUNTIME_DIR", "crontab/run", "LEADER_RUNTIME_DIR"),
        ("LEADER_STATE_DIR", "crontab/state", "LEADER_STATE_DIR"),
        ("LEADER_STATE_DIR", "run", "LEADER_STATE_DIR"),
    ],
)
def test_bad_variable_or_directory_gets_one_sentence_and_starts_nothing(directory, variable, value, cause):
    """No agent has logged its start."""
    valid = {"LEADER_CLUSTER": "test", "LEADER_QUORUM": f"unix://{directory}/redis.sock"}
    result = run_cron(directory, "crontab", **valid | {variable: value})
    assert (result.returncode, result.stdout, result.stderr.count("\n")) == (78, "", 1), result.stderr
    assert cause in result.stderr


def test_certain_cycle_is_refused(check):
    """None of its jobs could ever start."""
    with pytest.raises(ConfigurationError, match="a needs b, which needs a"):
        check(b"@daily LEADER_JOB=a LEADER_NEEDS=b true\n@daily LEADER_JOB=b LEADER_NEEDS=a true\n")


@pytest.mark.usefixtures("check")
def test_unknown_or_inherited_parent_is_only_a_warning(tmp_path):
    """Another container may run that job."""
    file = tmp_path / "crontab"
    file.write_text(f"LEADER_NEEDS=dump\n{GOOD}")
    *_, (inherited, unknown) = load_checked_crontab(
        str(file), "/run/a.sock", os.getpid(), needs_configuration=False
    )
    assert ":1: LEADER_NEEDS is on a line of its own" in inherited
    assert ":2: report needs dump, which is no job" in unknown
