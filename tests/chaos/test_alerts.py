"""The lab's alert command and job names, on which the checker's rules for alerts rely."""

import os
import tomllib
from pathlib import Path

from leader.alerts.messages import AlertMessage
from leader.alerts.notification_policy import Alert, Notification
from leader.alerts.notifications import AlertCommandRunner
from leader.problems.kinds import ProblemKind
from leader.problems.model import Problem
from tests.chaos.alerts import FILE, AlertReader, jobs_section
from tests.chaos.history import Tick
from tests.chaos.ticks import JOBS, next_tick


async def test_alert_command_records_jobs_and_text(tmp_path: Path) -> None:
    """Each message is read once. An incomplete line is left for the next poll."""
    reader = AlertReader(tmp_path)
    (command,) = tomllib.loads(jobs_section(tmp_path))["jobs"]["on_trouble"]
    runner = AlertCommandRunner(command, {"PATH": os.environ["PATH"]})
    alerts = [Alert(Problem(ProblemKind.FAILED, "failed", job=job), 0) for job in ("job1", "job2")]
    failures = [Notification(alert, reports_problem=True, is_final=False) for alert in alerts]
    for message in (AlertMessage("first\n100% *", failures), AlertMessage("no leader")):
        assert not await runner.send(message)
        reader.poll()
    with (tmp_path / FILE).open("a") as file:
        file.write("job3\tincomplete")
    reader.poll()
    recorded = [(message.jobs, message.text) for message in reader.messages]
    assert recorded == [(("job1", "job2"), "first|100% *"), ((), "no leader")]


def test_job_name_is_reused_only_after_success() -> None:
    """An open alert can therefore never hide a later failure, while most ticks still test the gap."""
    lost = {5, 12}
    ticks: list[Tick] = []
    for number in range(50):
        ticks.append(next_tick(ticks, set(range(number)) - lost, number))
    assert any(tick.fails for tick in ticks)
    for tick in ticks[:-JOBS]:
        later = [other.number for other in ticks[tick.number + 1 :] if other.job == tick.job]
        is_success = not tick.fails and tick.number not in lost
        assert later[:1] == ([tick.number + JOBS] if is_success else [])
