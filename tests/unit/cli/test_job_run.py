"""`leader job run` starts only a job of the name that was typed, whatever the agent responds."""

from types import SimpleNamespace

import pytest

from leader.cli import job_run
from leader.errors import Refused
from leader.jobs.crontab_shell import current_user
from leader.model.job_status import JobCrontabLineView, JobStatus, JobStatusReport
from tests.support.inventories import CrontabTree

AGENT = SimpleNamespace(socket_path="/run/leader/leader.sock")
USER = current_user()


@pytest.fixture
def run_report(tmp_path, monkeypatch):
    """Provide a function that runs `report` while the agent describes the line of `wipe` in some file."""
    tree, started = CrontabTree(tmp_path), []
    tree.write(f"0 4 * * * {USER} leader once report -- true\n0 0 1 7 * {USER} leader once wipe -- true\n")
    tree.write(f"0 4 * * * {USER} leader once report -- wipe\n", "/srv/jobs")
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    monkeypatch.setattr(job_run, "run_line", lambda local, _option: started.append(local.guard.job) or 0)

    def run(described_job, file):
        line = JobCrontabLineView(file, 2, USER, "once", "0 0 1 7 *", "UTC", True, None, ("a",))
        report = JobStatusReport("a", 0, (JobStatus(described_job, lines=(line,)),))
        monkeypatch.setattr(job_run, "fetch_job_status", lambda *_: report)
        job_run.run_job(AGENT, "report", None, "", force=True)
        return started

    return run


def test_line_is_selected_by_the_typed_name(run_report):
    """The agent's line number and schedule are ignored."""
    assert run_report("report", "/etc/cron.d/jobs") == ["report"]


@pytest.mark.parametrize(("job", "file"), [("wipe", "/etc/cron.d/jobs"), ("report", "/srv/jobs")])
def test_response_with_another_job_or_file_is_refused(run_report, job, file):
    """The agent's account is less privileged than the administrator."""
    with pytest.raises(Refused):
        run_report(job, file)
