"""What `leader cron` refuses before it starts anything."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from leader.base.capacity import MAX_LINES
from leader.cli.cron import command, warning_rules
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
        ("0/15 * * * * a", "write 0/15 as */15"),
        ("5/15 * * * * a", "write 5/15 as 5-59/15"),
        ("0 3 1/2 * * a", "write 1/2 as 1-31/2"),
        ("0 3 ? * mon a", "write ? as *"),
        ("0 3 * * friday a", "write friday as fri"),
        ("0 3 * July Monday-Friday a", "write July as jul, and Monday-Friday as mon-fri"),
        ("0 3 L * * a", "cron has no L"),
        ("0 3 * * 5L a", "cron has no L"),
        ("0 3 * * monitor a", "write five fields"),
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
    return subprocess.run(
        [PROGRAMS / "leader", "cron", *arguments],
        cwd=directory,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )


def test_check_needs_no_configuration_and_writes_nothing(directory):
    """An image's build has neither servers nor a runtime directory."""
    assert run_cron(directory, "--check", "crontab").returncode == 0
    assert run_cron(directory, "--check", "absent").returncode == 78
    assert [path.name for path in directory.iterdir()] == ["crontab"]


@pytest.mark.stage("process")  # starts many processes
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


@pytest.mark.parametrize("shell", ["", "SHELL=/bin/sh\n"])
def test_setting_before_a_plain_guard_refuses_no_crontab(check, shell):
    """Under a system cron it is a critical finding. Here `leader-once` runs every line, and obeys it."""
    assert len(check(f"{shell}0 3 * * * LEADER_MAX_RUN=1h leader is-leader && true\n".encode())) == 1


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


def warnings_of(directory: Path, text: str) -> list[str]:
    """Return the warnings about a valid crontab."""
    (file := directory / "crontab").write_text(text)
    return load_checked_crontab(str(file), "/run/a.sock", os.getpid(), needs_configuration=False)[2]


@pytest.mark.usefixtures("check")
@pytest.mark.parametrize(
    ("line", "cause"),
    [
        (GOOD, "only one of the two runs"),
        ("0 4 * * * ./fetch files/a%20b", "ends at %20"),
        ("0 4 * * * ./fetch gr%C3%BCn", "ends at %C3"),
        ("*/90 * * * * ./sync", "*/90 exceeds"),
        ("0 */36 * * * ./sync", "*/36 exceeds"),
        ("0 4 */10 * sun ./sync", "both */10 and sun"),
        ("CRON_TZ=Asia/Tokyo", "no job follows"),
        ("0 4 * * * /not/copied/yet", "no executable file /not/copied/yet"),
    ],
)
def test_line_that_means_something_else_gets_a_warning_and_is_accepted(tmp_path, line, cause):
    """Release 0.7 starts with each of them."""
    (warning,) = warnings_of(tmp_path, GOOD + line)
    assert cause in warning.partition("/crontab:2")[2]


@pytest.mark.usefixtures("check")
@pytest.mark.parametrize(
    "line",
    [
        r"0 4 * * * ./fetch files/a\%20b # not a%20b",
        "0 4 * * * ./mail root%Dear root",
        "*/60 */24 * * * ./sync",
        "0 4 */10 * * ./sync",
        "0 4 * * * /bin/true",
        "0 4 1-31/10 * sun ./sync",
        "CRON_TZ=Asia/Tokyo\n@daily ./sync",
    ],
)
def test_similar_correct_line_gets_no_warning(tmp_path, line):
    """That includes the spellings that the warnings recommend."""
    assert warnings_of(tmp_path, GOOD + line) == []


@pytest.mark.usefixtures("check")
def test_crontab_is_accepted_although_a_warning_rule_fails(tmp_path, monkeypatch):
    """The same applies to a rule that exceeds the CPU limit."""
    monkeypatch.delattr(warning_rules, "check_steps")
    (file := tmp_path / "crontab").write_text(GOOD)
    _, (line,), (warning,) = command._check(str(file), "/run/a.sock", needs_configuration=False)
    assert line.job == "report"
    assert "too complex to check for warnings" in warning


def test_check_prints_warnings_and_succeeds(directory):
    """They go to standard error."""
    (directory / "twice").write_text(GOOD * 2)
    result = run_cron(directory, "--check", "twice")
    assert (result.returncode, result.stderr[:9]) == (0, "warning: ")


@pytest.mark.parametrize(
    ("arguments", "code", "levels"),
    [(["--check", "twice"], 0, ["warning", "info"]), (["absent"], 78, ["error"]), ([], 2, ["error"])],
)
def test_check_and_refusals_are_json_objects_on_request(directory, arguments, code, levels):
    """A platform parses these lines too."""
    (directory / "twice").write_text(GOOD * 2)
    result = run_cron(directory, "--log", "json", *arguments)
    assert result.returncode == code
    assert [json.loads(line)["level"] for line in (result.stdout + result.stderr).splitlines()] == levels


@pytest.mark.parametrize(
    ("text", "warning"),
    [
        ("@daily leader once dump -- true > /srv/shop.sql\n", "every node empties /srv/shop.sql"),
        ("TENANT=eu\n@daily true\nTENANT=us\n@daily true\n", "with another TENANT"),
        ("@daily leader run -- true\n", "no --timeout"),
        ("@daily leader is-leader || echo standby; sync\n", "keeps no command from the followers"),
        ("@daily sh -ec 'leader is-leader && true; sync'\n", ""),
        ("@daily . /absent/env && true\n", "no file /absent/env"),
        ("@daily dotenv leader is-leader && sync\n", "the prefix dotenv"),
    ],
)
@pytest.mark.parametrize("with_warnings", [True, False])
def test_crontab_that_release_0_10_accepts_starts_with_a_warning(
    tmp_path, monkeypatch, text, warning, with_warnings
):
    """A container must survive an upgrade of its image. Without warnings, a complex file is checked again."""
    monkeypatch.setenv("PATH", f"{PROGRAMS}:{os.defpath}")
    (file := tmp_path / "crontab").write_text(text)
    _, lines, warnings = load_checked_crontab(
        str(file), "/run/a.sock", os.getpid(), needs_configuration=False, with_warnings=with_warnings
    )
    assert len(lines) == text.count("@daily")
    assert (warning if with_warnings else "") in " ".join(warnings)


def test_different_commands_of_one_job_are_refused_even_beside_a_different_variable(check):
    """The milder conflict with the first line does not hide the one with the second."""
    named = "LEADER_JOB=a"
    text = f"0 2 * * * {named} true\n0 3 * * * {named} sync\nTENANT=us\n0 2,3 * * * {named} true\n"
    with pytest.raises(ConfigurationError, match="another command"):
        check(text.encode())
