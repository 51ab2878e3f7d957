"""The example anacrontab under real anacron: the leader runs each due job once."""

import time
from pathlib import Path

import pytest

from tests.examples.as_told import documented_command, environment_of, shell
from tests.examples.job_resources import JobResources
from tests.support.agents import Cluster, Node, ProcessResult
from tests.support.examples import example
from tests.support.polling import WAIT_TIMEOUT_S, until
from tests.support.processes import running

pytestmark = [
    pytest.mark.xdist_group("examples"),
    pytest.mark.timeout(180),  # includes starting the agents and PostgreSQL
    pytest.mark.needs("anacron", "initdb", "postgres", "psql", "setpriv", "import:aiosmtpd"),
]
ANACRONTAB = "anacron/anacrontab"
LONG_AGO = "20200101\n"


@pytest.fixture
def spool(tmp_path: Path, resources: JobResources) -> Path:
    """Create work for every job, and return anacron's timestamp directory."""
    resources.make_ready("anacron")
    made = tmp_path / "spool"
    made.mkdir()
    return made


@pytest.fixture
def line(tmp_path: Path, resources: JobResources, spool: Path) -> str:
    """Return the documented command, with `-n` to skip anacron's delay before each job."""
    table = tmp_path / "anacrontab"
    table.write_text(resources.adapt_example(example(ANACRONTAB).read_text()))
    words = {f"examples/{ANACRONTAB}": table, "SPOOL": spool, "anacron -d": "anacron -n -d"}
    return documented_command(ANACRONTAB, words).replace("'anacron -n -d'", "anacron -n -d")


def test_due_jobs_run_on_leader_and_are_not_repeated_by_successor(
    agents: Cluster, leader: Node, resources: JobResources, spool: Path, line: str
) -> None:
    """The spool is shared, so no leader repeats a job on the same day."""
    follower = agents.others(leader)[0]
    assert shell(follower, line) == ProcessResult(1, "")
    assert not list(spool.iterdir())
    assert shell(leader, line) == ProcessResult(0, "")
    assert dates(spool) == dict.fromkeys(("archive", "report", "roll-up"), today(resources))
    report = yesterdays_report(resources)
    report.unlink()
    leader.stop()
    second = agents.wait_for_leader(other_than=leader)
    assert shell(second, line) == ProcessResult(0, "")
    assert not report.exists()
    (spool / "report").write_text(LONG_AGO)
    assert shell(second, line) == ProcessResult(0, "")
    assert report.exists()
    assert dates(spool)["report"] == today(resources)


def test_stopped_job_is_restarted_by_next_leader(
    agents: Cluster, leader: Node, resources: JobResources, spool: Path, line: str, tmp_path: Path
) -> None:
    """The end of the leadership stops anacron before it records the job's date."""
    began = tmp_path / "began"
    script = resources.scripts / "report.sh"
    text = script.read_text()
    script.write_text(f"#!/bin/sh\necho >{began}\nexec sleep 1000\n")
    with running(["sh", "-c", line], env=environment_of(leader)) as process:
        until(began.exists, "the job runs")
        script.write_text(text)
        leader.stop()
        assert process.wait(WAIT_TIMEOUT_S) == 75
    assert dates(spool).get("report", "") == ""
    second = agents.wait_for_leader(other_than=leader)
    assert shell(second, line) == ProcessResult(0, "")
    assert dates(spool)["report"] == today(resources)


def dates(spool: Path) -> dict[str, str]:
    """Return the date that anacron recorded for each job."""
    return {file.name: file.read_text() for file in spool.iterdir()}


def today(resources: JobResources) -> str:
    """Return the jobs' date in anacron's format."""
    return time.strftime("%Y%m%d\n", time.localtime(resources.created_s))


def yesterdays_report(resources: JobResources) -> Path:
    """Return the most recently written report."""
    return max((resources.shared / "reports").iterdir(), key=lambda file: file.stat().st_mtime)
