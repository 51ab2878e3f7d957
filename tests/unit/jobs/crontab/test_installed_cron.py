"""Detection of the installed cron's version and service settings."""

import pwd
import shutil
import time
from dataclasses import replace
from pathlib import Path

import pytest

from leader.jobs.crontab.detection import detect_cron
from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN, OLD_BUSYBOX, OTHER, SYSTEMD, CronDialect
from leader.jobs.crontab.execution.job_context import cron_environment
from leader.jobs.crontab.job_lines import read_job_lines
from leader.jobs.crontab.syntax import parse_crontab
from leader.jobs.crontab.time_zones import machine_zone
from leader.model.job_status import JobStatus
from tests.support.inventories import CrontabTree
from tests.unit.jobs.crontab.cron_files import DEBIAN_BINARY, install


@pytest.mark.needs("busybox-crond")
@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({}, BUSYBOX),
        (DEBIAN_BINARY, DEBIAN),
        ({"lib/systemd/system-generators/systemd-crontab-generator": ""}, SYSTEMD),
        ({"usr/lib/systemd/system-generators/systemd-crontab-generator": ""}, SYSTEMD),
    ],
    ids=["alone", "cron", "systemd-cron of Debian 12", "systemd-cron of Debian 13"],
)
def test_busybox_is_detected_only_without_another_cron(
    tmp_path: Path, files: dict[str, str], expected: CronDialect
) -> None:
    """Debian's busybox-static contains a crond, but does not start it."""
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/busybox").symlink_to(str(shutil.which("busybox")))
    assert detect_cron(install(tmp_path, files)).name == expected.name


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"bin/busybox": "BusyBox v1.22.1\0crond"}, OLD_BUSYBOX),
        ({"bin/busybox": "BusyBox v1.23.0\0crond"}, BUSYBOX),
        ({"bin/busybox": "BusyBox v1.35.0\0ash"}, DEBIAN),
        ({"usr/sbin/crond": "dillon's cron daemon"}, OTHER),
    ],
    ids=["old BusyBox", "BusyBox", "BusyBox without crond", "unknown cron"],
)
def test_cron_is_identified_by_the_text_in_its_binary(
    tmp_path: Path, files: dict[str, str], expected: CronDialect
) -> None:
    """Without any cron, the strictest rules apply. These binaries name no spool, so all usual ones count."""
    cron = detect_cron(install(tmp_path, files))
    assert (cron.name, cron.spools) == (expected.name, expected.spools)


@pytest.mark.parametrize(
    ("options", "uses_lsb_names"),
    [(None, False), ('EXTRA_OPTS="-L 5"', False), ('EXTRA_OPTS="-L 5 -l"', True)],
)
def test_option_l_of_debians_cron_changes_the_valid_file_names(
    tmp_path: Path, options: str | None, *, uses_lsb_names: bool
) -> None:
    """Only then may a name contain a dot."""
    cron = detect_cron(install(tmp_path, DEBIAN_BINARY | ({"etc/default/cron": options} if options else {})))
    assert bool(cron.files.fullmatch("example.com-jobs")) == uses_lsb_names


@pytest.mark.parametrize("encoding", ["8bit", "quoted-printable"])
def test_mail_encoding_of_debians_cron_is_read_from_its_binary(tmp_path: Path, encoding: str) -> None:
    """It differs between revisions."""
    binary = DEBIAN_BINARY["usr/sbin/cron"] + encoding
    assert detect_cron(install(tmp_path, {"usr/sbin/cron": binary})).mail_encoding == encoding


@pytest.mark.parametrize(
    ("version", "is_valid"),
    [("3.0pl1-162", False), ("3.0pl1-184ubuntu2", False), ("3.0pl1-187", True), ("unknown", False)],
)
def test_unquoted_empty_value_depends_on_debian_revision(
    tmp_path: Path, version: str, *, is_valid: bool
) -> None:
    """The versions of packages with similar names do not count."""
    other = "Package: cron-daemon-common\nVersion: 3.0pl1-197\n\n"
    status = f"{other}Package: cron\nStatus: install ok installed\nVersion: {version}\n\n{other}"
    cron = detect_cron(install(tmp_path, DEBIAN_BINARY | {"var/lib/dpkg/status": status}))
    assert bool(parse_crontab("MAILTO=\n", cron, has_users=True).settings) == is_valid


CROND_UNIT = {"usr/lib/systemd/system/crond.service": "[Service]\nEnvironmentFile=-/etc/sysconfig/crond\n"}
DROP_IN = "etc/systemd/system/crond.service.d/zone.conf"


@pytest.mark.parametrize(
    "files",
    [
        {"etc/default/cron": "TZ=EST5\nexport TZ='JST-9' # Tokyo\n"},
        {"etc/default/cronie": "TZ=JST-9\n"},
        CROND_UNIT | {"etc/sysconfig/crond": 'TZ="JST-9"\n', DROP_IN: "Environment=TZ=EST5\n"},
        CROND_UNIT | {DROP_IN: 'Environment=A=1 \\\n "TZ=JST-9"\n', "etc/default/cron": "TZ=EST5\n"},
        CROND_UNIT
        | {"etc/sysconfig/crond": "TZ=EST5\n", DROP_IN: "EnvironmentFile=\nEnvironment=TZ=JST-9\n"},
        CROND_UNIT
        | {DROP_IN: "Environment=TZ=JST-9\n", DROP_IN.replace("etc", "run"): "Environment=TZ=EST5\n"},
        CROND_UNIT | {"etc/sysconfig/crond": "export TZ=EST5\n", DROP_IN: "Environment=TZ=JST-9\n"},
    ],
    ids=["last-value", "no-unit", "file-wins", "unused-file", "reset", "overridden-drop-in", "export"],
)
def test_time_zone_is_read_from_cron_service(tmp_path: Path, files: dict[str, str]) -> None:
    """The precedence is that of systemd."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "UTC")
        zone = machine_zone(install(tmp_path, files), None)
    time.tzset()
    assert zone.name == "JST-9"


CRON_UNIT = "lib/systemd/system/cron.service"
PAM_PATH = {"etc/pam.d/cron": "session required pam_env.so\n", "etc/environment": 'PATH="/opt/bin"\n'}


@pytest.mark.parametrize(
    ("files", "first_directory"),
    [
        ({CRON_UNIT: "ExecStart=/usr/sbin/cron -f $EXTRA_OPTS\n"} | PAM_PATH, "/usr/bin"),
        ({CRON_UNIT: "ExecStart=/usr/sbin/cron -f -P $EXTRA_OPTS\n"} | PAM_PATH, "/opt/bin"),
        ({CRON_UNIT: "ExecStart=/usr/sbin/cron -fP\n"}, "/usr/local/sbin"),
        ({CRON_UNIT: "Environment=PATH=/srv/bin A=-P\nExecStart=/usr/sbin/cron ${A}\n"}, "/srv/bin"),
        ({"etc/default/cron": 'EXTRA_OPTS="-L 5 -P"\n'}, "/usr/local/sbin"),
        ({CRON_UNIT: "ExecStart=/usr/sbin/crond -nPm/usr/bin/mailer\n"}, "/usr/local/sbin"),
    ],
)
def test_default_path_is_inherited_with_option_p(
    tmp_path: Path, files: dict[str, str], first_directory: str
) -> None:
    """The doctor searches this PATH for `leader`."""
    assert detect_cron(install(tmp_path, DEBIAN_BINARY | files)).path.split(":")[0] == first_directory


@pytest.mark.parametrize("path", ["/usr/bin:/bin", "/usr/bin:/bin:/usr/sbin:/sbin"])
def test_cronie_default_path_is_read_from_its_binary(tmp_path: Path, path: str) -> None:
    """Version 1.7 added the sbin directories."""
    binary = f"\0/usr/sbin/sendmail\0/bin/sh\0{path}\0cronie\0"
    assert detect_cron(install(tmp_path, {"usr/sbin/crond": binary})).path == path


@pytest.mark.parametrize(
    ("cron", "file", "user", "uses_pam"),
    [
        (DEBIAN, "/etc/cron.d/jobs", "root", True),
        (CRONIE, "/etc/cron.d/jobs", "root", False),
        (CRONIE, "/etc/cron.d/jobs", "nobody", True),
        (CRONIE, "/var/spool/cron/crontabs/root", "root", True),
    ],
)
def test_manual_run_gets_pam_variables_only_where_cron_uses_pam(
    tmp_path: Path, cron: CronDialect, file: str, user: str, *, uses_pam: bool
) -> None:
    """Root's lines in cronie's system crontabs are the exception."""
    user_field = user if "cron.d" in file else ""
    CrontabTree(tmp_path).write(f"@daily {user_field} leader once report -- true\n", file)
    pam_file = "etc/pam.d/cronie" if cron is CRONIE else "etc/pam.d/cron"
    install(tmp_path, {pam_file: "session required pam_env.so\n", "etc/environment": "PROXY=on\n"})
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LEADER_CRON_ROOT", str(tmp_path))
        (line,) = read_job_lines(file, JobStatus("report"))
        environment = cron_environment(replace(line, cron=cron), pwd.getpwnam(user))
    assert ("PROXY" in environment) == uses_pam


@pytest.mark.parametrize(
    ("version", "is_strict", "rejects"),
    [
        ("", False, False),
        ("1.5.7", False, False),
        ("1.6.0", True, False),
        ("1.7.2", True, False),
        ("1.8.0", True, True),
        ("2.0", True, True),
    ],
)
def test_cronie_rejects_reversed_ranges_from_version_1_8(tmp_path, version, is_strict, rejects) -> None:
    """Its fields are strict from 1.6 on."""
    cron = detect_cron(install(tmp_path, {"usr/sbin/crond": f"\0cronie {version}\0"}))
    assert (cron.has_strict_fields, cron.rejects_reversed_ranges) == (is_strict, rejects)
