"""An administrator may paste a recommended command into root's shell, so no stored text can alter it."""

import json
import re
import shlex
from pathlib import Path

import pytest

import leader
from leader.alerts.notification_policy import Alert
from leader.alerts.records import ALERT_SCHEMA
from leader.base.setting_commands import add_job_user_command
from leader.doctor.inventory import check_inventories
from leader.doctor.nodes import check_cron_readiness
from leader.membership.entry import NodeRegistryEntry
from leader.model.cron_readiness import CronHandoverBlockReason, CronReadiness, CronReadinessReport
from leader.model.inventory import IncompleteScanReason
from leader.problems.kinds import ProblemKind
from leader.problems.model import Problem
from tests.support.doctor import check_file
from tests.unit.doctor.crontab_cases import EVERY, HOST, ONCE

HOSTILE = "/etc/cron.d/a; reboot `reboot` $(reboot) 'b' \"c\" {file}"


def recommended_words(error: object) -> list[str]:
    """Return the words of the command that the doctor recommends for a published inventory."""
    inventory = {"lines": [], "scan_errors": [error], "findings": []}
    document = {"inventories": {"d": inventory}, "nodes": [{"name": "a", "inventory": "d"}]}
    (finding,) = check_inventories(document)
    return shlex.split(finding.remedy.partition(": ")[2])


def test_published_file_name_is_one_quoted_argument() -> None:
    """Anyone with the Redis password can publish an inventory."""
    error = {"code": IncompleteScanReason.MALFORMED, "file": HOSTILE, "number": 1}
    assert recommended_words(error) == ["leader", "doctor", "--crontab", HOSTILE]


def test_published_user_name_is_one_quoted_argument() -> None:
    """`leader jobs` recommends this for a published line. The argument is a list of that one user."""
    *command, users = shlex.split(add_job_user_command(HOSTILE))
    assert (command, json.loads(users)) == (["leader", "config", "set", "jobs.users", "--add"], [HOSTILE])


def test_published_election_name_is_not_an_option() -> None:
    """A valid name may begin with a dash."""
    report = CronReadinessReport(CronReadiness.NO_DAEMON, True, CronHandoverBlockReason.OPERATOR)
    entry = NodeRegistryEntry("a", "1", 1, 0, "i", True, True, readiness={"--force": report})
    (finding,) = check_cron_readiness([entry])
    assert "`leader step-down -- --force`" in finding.remedy


def test_crontab_file_name_is_one_quoted_argument(tmp_path: Path) -> None:
    """A deploy may have chosen the name."""
    path = tmp_path / "a; reboot/cron.d/jobs"
    path.parent.mkdir(parents=True)
    path.write_text(ONCE + EVERY + "root job >log\n")
    path.chmod(0o666)
    (finding,) = check_file(str(path), (), HOST)
    assert shlex.split(finding.remedy) == ["chmod", "644", str(path)]


def stored_command(command: str) -> str:
    """Return the command of an alert after it was stored and read again."""
    alert = Alert(Problem(ProblemKind.FAILED, "report failed", command=command), 0)
    return ALERT_SCHEMA.decode(json.loads(json.dumps(ALERT_SCHEMA.encode(alert)))).problem.command


@pytest.mark.parametrize(
    "command",
    [
        "reboot",
        "leader doctor; reboot",
        "leader doctor\nreboot",
        "leader jobs $(reboot)",
        "leader jobs --socket",
        "leader run -- reboot",
        "leader config set jobs.on_trouble reboot",
        "leader quorum --ssh USER@a --set evil",
    ],
)
def test_stored_alert_loses_an_unknown_command(command: str) -> None:
    """The alert is still sent."""
    assert stored_command(command) == ""


def test_stored_alert_keeps_the_command_of_every_problem() -> None:
    """A rule with a new fixed command fails this test until a kind declares it."""
    package = Path(leader.__file__).parent
    source = "".join(
        path.read_text() for name in ("problems", "alerts") for path in package.glob(f"{name}/*.py")
    )
    fixed = set(re.findall(r'\bcommand="([^"]+)"', source))
    assert "leader job runs" in fixed
    others = ["leader status", "leader config test-alert", "leader jobs a.b_c-1", "leader job logs -- -a"]
    for command in [
        *fixed,
        *others,
        "leader quorum --ssh USER@a",
        "leader quorum --ssh USER@a --ssh USER@b ...",
    ]:
        assert stored_command(command) == command
