"""The dialog of `leader top` that shows one job's crontab lines, output and runs."""

import asyncio
from collections.abc import Callable, Iterator
from typing import ClassVar

from textual.binding import BindingType

from leader.base.clock import utc_iso
from leader.model.job_status import (
    JobOutputView,
    JobRunNotes,
    JobStatus,
    JobStatusReport,
    decode_job_document,
)
from leader.tui.formatting import cell
from leader.tui.job_list import JobStatusPresenter
from leader.tui.jobs import BLANK, CrontabCommands, job_details, run_table
from leader.tui.status import section
from leader.tui.table import OutputPart
from leader.tui.terminal import TerminalReportRenderer
from leader.tui.top.dialogs import TextDialog
from leader.tui.top.following import (
    REFRESH_S,
    AgentOfflineError,
    AgentRejectedRequestError,
    DashboardAgentClient,
)


class JobDialog(TextDialog):
    """A dialog that shows one job's details, recent runs and output, and keeps them current.

    The `find` callback returns the job, and `status_line` the result of the user's last action.
    """

    BINDINGS: ClassVar[list[BindingType]] = [
        ("R", "app.run_job"),
        ("x", "app.toggle_job"),
        ("c", "app.clear_job"),
    ]
    KEYS = "escape back arrows scroll R run x disable/enable c clear"

    def __init__(
        self,
        agent: DashboardAgentClient,
        find: Callable[[], JobStatusPresenter | None],
        status_line: Callable[[], str],
    ) -> None:
        self.find_job, self._agent = find, agent
        self._with_runs: JobStatus | None = None
        self._commands: CrontabCommands = {}
        self._notes = JobRunNotes()
        self._output: list[OutputPart] = []
        self._output_version: object = None
        super().__init__(lambda: TerminalReportRenderer(self._parts()), status_line)

    def on_mount(self) -> None:
        """Poll the job until the dialog closes."""
        self.run_worker(self._poll())

    def _parts(self) -> Iterator[OutputPart]:
        job = self.find_job()
        if job is None:
            yield cell("this job no longer exists")
            return
        yield from job_details(job, self._commands)
        with_runs = job._replace(status=self._with_runs or job.status)
        yield from section(run_table(with_runs, notes=self._notes))
        yield from self._output

    async def _poll(self) -> None:
        while True:
            try:
                if job := self.find_job():
                    await self._fetch(job.status)
            except (AgentOfflineError, AgentRejectedRequestError, ValueError) as error:
                self._output, self._output_version = [BLANK, cell(str(error), "yellow")], None
            self.draw()
            await asyncio.sleep(REFRESH_S)

    async def _fetch(self, job: JobStatus) -> None:
        """Refresh the job's recent runs, commands and saved output.

        The output is requested only when its availability or the list of failed runs changes. Otherwise, a
        user without permission would fill the agent's log with denied requests.
        """
        document = await self._agent.job_status(job.job)
        if document is None:
            self._with_runs, self._output = None, []
            return
        report = decode_job_document(JobStatusReport, document)
        self._with_runs = job = next((each for each in report.jobs if each.election == job.election), job)
        self._commands = self._agent.read_commands(report)
        self._notes = decode_job_document(JobRunNotes, await self._agent.run_notes(job.job))
        failures = [run.id for run in job.runs if run.state in ("failed", "stopped")]
        if self._output_version != (job.has_output, failures):
            self._output = await self._fetch_output(job) if job.has_output or failures else []
            self._output_version = job.has_output, failures

    async def _fetch_output(self, job: JobStatus) -> list[OutputPart]:
        try:
            output = decode_job_document(
                JobOutputView, await self._agent.job_action(job.job, job.election, "logs")
            )
        except AgentRejectedRequestError as error:
            return [BLANK, cell(str(error), "dim")]
        title = "end of the output" if output.truncated else "output"
        origin = f"of the failed run at {utc_iso(output.run.started_ms)} on {output.run.node}"
        lines = [cell(line.expandtabs() or " ") for line in output.text.splitlines()]
        return [BLANK, cell(f"{title} {origin}", "bold"), *(lines or [cell("(empty)", "dim")])]
