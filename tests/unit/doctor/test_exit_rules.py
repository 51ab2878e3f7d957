"""Wrappers and shell forms that make a failed job count as done, or put it out of the guard's reach."""

import subprocess
from pathlib import Path

import pytest

from tests.support.doctor import check_text
from tests.unit.doctor.crontab_cases import HOST, ONCE
from tests.unit.doctor.crontab_findings import diagnose

DAILY = "0 6 * * * "
GUARDED = ONCE + DAILY
LIMITED = GUARDED + "LEADER_MAX_RUN=10m "
HIDDEN, BACKGROUND, REMOTE = "warning exit-code", "warning background", "warning remote-limit"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (GUARDED + "LEADER_JOB=a nice /usr/bin/cronic job", HIDDEN),
        (DAILY + "leader once a -- cronic job", HIDDEN),
        (GUARDED + "job && curl https://m/ok || curl https://m/fail", HIDDEN),
        (GUARDED + "job; wget -q https://m/ping/job", HIDDEN),
        (GUARDED + "job || echo failed; rm x", HIDDEN),
        (GUARDED + "set -e; job || echo failed", HIDDEN),
        (GUARDED + "if ! job; then echo failed; fi", HIDDEN),
        (GUARDED + "bash -lc 'job; date'", HIDDEN),
        (DAILY + 'leader once a -c "job; date"', HIDDEN),
        (GUARDED + "(job &)", BACKGROUND),
        (GUARDED + "job a & job b & wait", BACKGROUND),
        (GUARDED + "sudo docker run --rm -d image", BACKGROUND),
        (GUARDED + "screen -dmS a job", BACKGROUND),
        (LIMITED + "ssh -o ConnectTimeout=5 db job", REMOTE),
        (LIMITED + "cd /srv && sudo docker compose exec -T app job", REMOTE),
        (DAILY + "leader once a --max-run 1h -- kubectl -n a exec pod -- job", REMOTE),
        (GUARDED + "LEADER_RETRIES=1 timeout 1h ssh db job", REMOTE),
    ],
)
def test_line_that_hides_its_result_is_reported(text: str, expected: str) -> None:
    """Each has exactly one finding."""
    assert diagnose(text) == expected


@pytest.mark.parametrize(
    "text",
    [
        GUARDED + "job cronic",
        DAILY + "cronic leader once a -- job",
        DAILY + "leader is-leader && { job || echo failed; }",
        DAILY + "leader once a -- job &",
        GUARDED + "job || true",
        GUARDED + "job; exit 0",
        GUARDED + "job || exit 1; echo done",
        GUARDED + "job || [ $? = 24 ]",
        GUARDED + "job; [ $? -le 1 ]",
        GUARDED + "job && echo done && rm x",
        GUARDED + "job || job --fallback",
        GUARDED + "curl -f https://a || curl -f https://b",
        GUARDED + "set -e; job; echo done",
        GUARDED + "sh -ec 'job; echo done'",
        GUARDED + "cd /srv; echo start; job",
        GUARDED + "mkdir -p /srv; curl -fO https://a",
        GUARDED + "pgrep job || echo down",
        GUARDED + "job a & pid=$!; job b && wait $pid",
        GUARDED + "ssh -f -L 5432:localhost:5432 db sleep 9 && job",
        GUARDED + "LEADER_RETRIES=1 ssh db job",
        LIMITED + "ssh db 'cd /srv && timeout 9m job'",
        LIMITED + "docker exec app /usr/bin/timeout 9m job",
        LIMITED + "docker push app",
        LIMITED + "nice rsync -e ssh a db:b",
        LIMITED + "echo VACUUM | ssh db psql",
    ],
)
def test_similar_line_that_keeps_or_chooses_its_result_passes(text: str) -> None:
    """An explicit `true`, `exit` or test is deliberate."""
    assert diagnose(text) == ""


@pytest.mark.parametrize(
    ("command", "hidden"),
    [
        ("renew; fine; notify", "renew, fine"),
        ("cd /srv && renew && echo done; notify", "renew"),
        ("{ renew; notify; } 2>&1", "renew"),
        ("sh -c 'renew; notify'", "renew"),
        ("renew || true; fine; notify", "fine"),
        ("renew && fine && notify;", ""),
        ("set -e; renew; notify", ""),
        ("renew; code=$?; notify; exit $code", ""),
        ("cd /srv; . ./env; notify", ""),
    ],
)
def test_programs_before_a_semicolon_get_a_note(command: str, hidden: str) -> None:
    """Only the last one's failure would be recorded."""
    findings = check_text("stdin", f"{GUARDED}{command}\n", (), HOST)
    notes = [
        (it.severity, it.what.partition("code of ")[2]) for it in findings if it.code == "crontab-exit-code"
    ]
    assert notes == ([("info", hidden)] if hidden else [])


def corrected_command(command: str) -> str:
    """Return the command that the doctor suggests instead, having checked that it needs no further fix."""
    corrected = check_text("stdin", f"{GUARDED}{command}\n", (), HOST)[0].remedy.partition(DAILY)[2]
    assert diagnose(GUARDED + corrected) == ""
    return corrected


@pytest.mark.parametrize("code", [0, 3])
@pytest.mark.parametrize(
    "command",
    [
        "job || echo failed",
        "job||echo failed $? >&1 # comment",
        "job && echo done || echo failed",
        "job || { echo failed; echo again; }",
        "job || (echo failed)",
        "LEADER_JOB=a job; echo /$?/; echo $?;",
        "job; [ $? = 0 ] || echo failed",
        "job; if [ $? != 0 ]; then echo failed; fi",
        "{ job; echo $?x; } 2>&1",
        "sh -c 'job; echo $?'",
        "job 2>&1 &",
    ],
)
def test_corrected_line_prints_the_same_and_fails_with_its_job(
    tmp_path: Path, command: str, code: int
) -> None:
    """A real shell runs both versions."""
    (tmp_path / "job").write_text(f"#!/bin/sh\necho job; exit {code}\n")
    (tmp_path / "job").chmod(0o755)
    before, after = (
        subprocess.run(
            ["/bin/sh", "-c", line], env={"PATH": f"{tmp_path}:/bin"}, capture_output=True, check=False
        )
        for line in (command, corrected_command(command))
    )
    assert (before.returncode, bool(after.returncode)) == (0, bool(code))
    assert after.stdout == before.stdout


def test_cronic_is_replaced_with_chronic() -> None:
    """That wrapper is as quiet, and passes the exit code on."""
    assert corrected_command("LEADER_JOB=a /usr/bin/cronic job") == "LEADER_JOB=a chronic job"


@pytest.mark.parametrize(
    "command",
    [
        "[ -f x ] && job || echo skipped",
        "job && [ -f x ]; date",
        "job || echo failed; rm x",
        "job; echo '$?'",
    ],
)
def test_no_corrected_line_is_offered_where_an_exit_would_change_the_job(command: str) -> None:
    """A false test would become a failure, the cleanup would be skipped, or the output would change."""
    assert check_text("stdin", f"{GUARDED}{command}\n", (), HOST)[0].remedy.startswith("keep the exit code")


def test_remote_timeout_in_remedy_is_shorter_than_time_limit() -> None:
    """Otherwise a retry could start before the remote command has ended."""
    remedy = check_text("stdin", f"{LIMITED}ssh db job\n", (), HOST)[0].remedy
    assert remedy.endswith("ssh HOST timeout 540s COMMAND")
