"""The doctor's crontab checks, compared with real cron daemons and real nodes."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from leader.cli.crontab_files import find_crontabs
from leader.cli.crontabs import doctor_host
from leader.jobs.crontab.dialects import BUSYBOX as BUSYBOXS
from leader.jobs.crontab.dialects import (
    DEBIAN,
    LSB_DEBIAN,
    CronDialect,
    CronSyntaxError,
    parse_schedule,
    uses_lsb_names,
)
from leader.jobs.crontab.file_scan import HALF_GUARDED_CODES
from leader.jobs.crontab.parser import CronHostEnvironment
from tests.integration.unusual_crontabs import (
    FIELDS,
    VALID_LINE,
    crontabs,
)
from tests.support.agents import Cluster, Settings, quorum_of, short_directory
from tests.support.cron import minutes_of_busybox, refused_by_debian
from tests.support.doctor import check_file, check_text
from tests.support.node import Node

pytestmark = pytest.mark.stage("timing")


@pytest.mark.needs("root", "cron", "unshare", "mount")
def test_doctor_reports_exactly_the_files_that_debian_cron_ignores() -> None:
    """Real cron reads some 900 files with unusual schedules, variables, users, commands and endings."""
    files = crontabs()
    refused = refused_by_debian({name: text.encode() for name, text in files.items()}, {})
    host = doctor_host()
    assert host.cron == DEBIAN
    wrong = {
        name: (text[:80], name in refused)
        for name, text in files.items()
        if (name in refused) != is_reported_as_ignored(f"/etc/cron.d/{name}", text, host)
    }
    assert wrong == {}
    assert len(refused) > len(files) // 4


def is_reported_as_ignored(name: str, text: str, host: CronHostEnvironment) -> bool:
    """Return whether the doctor says that cron ignores this file."""
    found = check_text(name, text, (), host)
    return any("ignores the whole file" in finding.why for finding in found)


@pytest.mark.needs("root", "cron", "unshare", "mount")
def test_doctor_reports_the_file_modes_that_debian_cron_refuses(tmp_path: Path) -> None:
    """Anyone who can write a file in cron.d could run commands as root."""
    modes = {f"mode-{mode:o}": mode for mode in (0o600, 0o640, 0o644, 0o664, 0o646, 0o666, 0o755, 0o400)}
    refused = refused_by_debian(dict.fromkeys(modes, VALID_LINE.encode()), modes)
    folder = tmp_path / "cron.d"
    folder.mkdir()
    for name, mode in modes.items():
        file = folder / name
        file.write_text(VALID_LINE)
        file.chmod(mode)
        found = {finding.code for finding in check_file(str(file), (), doctor_host())}
        assert ("crontab-permissions" in found) == (name in refused), name


NAMES_OF_FILES = (
    *("jobs", "Jobs", "jobs_1", "jobs-1", "jobs.cron", "a.example-jobs", "_a.b-c", "a-b.c", "A.b-c", "-jobs"),
    *("a.b-dpkg-old", "jobs.dpkg-dist", "a.b-dpkg-new", "jobs~", ".a-b"),
)


@pytest.mark.needs("root", "cron", "unshare", "mount")
@pytest.mark.parametrize(("option", "cron"), [("", DEBIAN), ("-l", LSB_DEBIAN)])
def test_file_name_rules_match_debian_cron(option: str, cron: CronDialect) -> None:
    """Cron logs an error for each invalid file that it reads. With -l it accepts different names."""
    read = refused_by_debian(dict.fromkeys(NAMES_OF_FILES, b"no crontab\n"), {}, option)
    assert read == {name for name in NAMES_OF_FILES if cron.files.fullmatch(name)}


@pytest.mark.parametrize(
    ("line", "takes"),
    [
        ("EXTRA_OPTS='-l'", True),
        ('EXTRA_OPTS="-L 5 -l"', True),
        ("EXTRA_OPTS=-nl", True),
        ("# EXTRA_OPTS='-l'", False),
        ('EXTRA_OPTS="-L 5"', False),
    ],
)
def test_lsb_names_option_is_detected_in_cron_defaults(tmp_path: Path, line: str, *, takes: bool) -> None:
    """The service reads its options from that file."""
    file = tmp_path / "cron"
    file.write_text(f'READ_ENV="yes"\n{line}\n')
    assert uses_lsb_names(file) is takes
    assert not uses_lsb_names(tmp_path / "missing")


@pytest.mark.stage("cron")
@pytest.mark.needs("root", "unshare", "busybox-crond")
def test_schedule_parser_matches_busybox_crond() -> None:
    """Each field is tested in each form. This needs a busybox with crond."""
    lines = [" ".join(["*"] * at + [word] + ["*"] * (4 - at)) for at in range(5) for word in FIELDS]
    lines = [line for line in lines if not re.match(r"\* \* \* 0", line)]  # a month before the first: never
    for line, fields in zip(lines, minutes_of_busybox([f"{line} true" for line in lines]), strict=True):
        try:
            schedule = parse_schedule(line, BUSYBOXS)
        except CronSyntaxError:
            assert fields is None, line
            continue
        assert schedule is not None
        assert fields is not None, line
        minutes, hours, of_month, months, of_week = fields
        assert schedule.minutes == tuple(
            sorted(hour * 60 + minute for hour in hours for minute in minutes)
        ), line
        assert (schedule.months, schedule.days_of_week) == ({month + 1 for month in months}, of_week), line
        assert schedule.days_of_month == of_month - {0}, line


LINES = {
    "leader is-leader && echo a": "",
    "leader is-leader; echo a": "a",
    "leader is-leader && echo a; echo b": "b",
    "leader is-leader && echo a || echo b": "b",
    "leader is-leader && if true; then echo a; fi; echo b": "b",
    "leader is-leader && for i in 1 2; do echo a; done && echo b": "",
    "leader is-leader && { echo a; echo b; }": "",
    "(leader is-leader && echo a; echo b) | cat": "b",
    "leader is-leader || exit 0; echo a": "",
    "if leader is-leader; then echo a; echo b; fi": "",
    "leader is-leader &>/dev/null && echo a": "a",
    "leader is-leader | xargs echo a": "a",
    "leader is-leader & echo a": "a",
    "timeout 9 leader is-leader && echo a && echo b": "",
    "! leader is-leader && exit; echo a": "",
    "sh -c 'leader is-leader; echo a'": "a",
    'bash -c "leader is-leader && echo a"; true': "",
    "sh -ec 'leader is-leader; echo a'": "",
    "flock own.lock -c 'leader is-leader && echo a; echo b'": "b",
    "leader once {} -- echo a": "",
    "leader once {} -- echo a && echo b": "b",
    "leader once {} -- echo a || echo b": "",
    "leader once {} -- echo a; echo b": "b",
    "leader once {} --skipped-exit 9 -- echo a && echo b": "",
    "leader once {} -- sh -c 'echo a; echo b'": "",
    "leader once {} -c 'echo a; echo b'": "",
    "leader once {} -- cd / && echo a": "",
    "leader run --timeout 1ms -- echo a && echo b": "",
    "leader run --timeout 1ms -- echo a; echo b": "b",
    "leader run --timeout 10 -- echo a; true": "",
}
"""Each command's output on a follower. `{}` is replaced by a unique job name."""


@pytest.mark.timeout(180)  # sixty commands, each with a full interpreter start
def test_doctor_reports_exactly_the_lines_that_run_on_followers() -> None:
    """Both nodes run each line. It must be reported if and only if the follower prints something."""
    with quorum_of(3) as quorum, short_directory() as directory:
        with Cluster(directory, Settings(quorum.urls), "ab", quorum) as cluster:
            leader = cluster.settle()
            (follower,) = cluster.others(leader)
            for at, (form, expected) in enumerate(LINES.items()):
                line = form.replace("{}", f"job-{at}")
                with start_line(leader, line), start_line(follower, line) as there:
                    assert "".join(there.communicate()[0].split()) == expected, line
                found = check_text("stdin", f"* * * * * {line}\n", (), doctor_host())
                loose = [finding for finding in found if finding.code in HALF_GUARDED_CODES]
                assert len(loose) == bool(expected), line


def start_line(node: Node, line: str) -> subprocess.Popen[str]:
    """Start a crontab command on this node, in the shell that cron uses."""
    environment = node.base_environment() | {"PATH": f"{Path(sys.executable).parent}:/usr/bin:/bin"}
    return subprocess.Popen(
        ["/bin/sh", "-c", line], env=environment, cwd=node.directory, stdout=subprocess.PIPE, text=True
    )


def test_crontab_is_checked_without_agent_or_configuration(tmp_path: Path) -> None:
    """Only the crontab is reported, and it determines the exit code."""
    for line, code in (("leader is-leader && job >x", 0), ("leader is-leader; job >x", 1)):
        file = tmp_path / "jobs"
        file.write_text(f"PATH={Path(sys.executable).parent}\n* * * * * {line}\n")
        command = [sys.executable, "-m", "leader", "doctor", "--json", "--crontab", str(file)]
        ran = subprocess.run(
            command, env={"PATH": "/usr/bin:/bin"}, capture_output=True, text=True, check=False
        )
        told = json.loads(ran.stdout)
        assert (ran.returncode, told["checked"]) == (code, [f"crontab {file}"])
        assert [finding["code"] for finding in told["findings"]] == ["crontab-guard-not-joined"] * code


def test_only_active_crontabs_that_mention_leader_are_found(tmp_path: Path) -> None:
    """Comments, backup copies and files of deleted users are skipped."""
    texts = {
        "etc/crontab": "# leader is-leader\n* * * * * root true\n",
        "etc/cron.d/jobs": "* * * * * root leader is-leader && job\n",
        "etc/cron.d/jobs.bak": "* * * * * root leader is-leader; job\n",
        "var/spool/cron/crontabs/root": "SHELL=/usr/bin/leader-once\n* * * * * job\n",
        "var/spool/cron/crontabs/nobody-here": "* * * * * leader is-leader && job\n",
    }
    for name, text in texts.items():
        file = tmp_path / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    found = [Path(file).relative_to(tmp_path).as_posix() for file in find_crontabs(tmp_path)]
    assert found == ["etc/cron.d/jobs", "var/spool/cron/crontabs/root"]
