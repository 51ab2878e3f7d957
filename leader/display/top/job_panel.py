"""The panel below Jobs on a large terminal: the selected job's command, its crontab line and its runs."""

from collections.abc import Iterator, Sequence

from leader.base.plurals import list_names
from leader.display.formatting import cell
from leader.display.job_list import JobStatusPresenter, state_cell
from leader.display.local_time import brief_local_time
from leader.display.table import GAP, StyledText
from leader.display.top.frames import FRAME_COLUMNS, FRAME_ROWS, Frame, grid, wrap_and_clip
from leader.display.top.layout import MAX_NAME_WIDTH
from leader.display.top.lines import ScreenLine, shorten_name
from leader.model.job_status import JobRunSummary

RUN_TITLES = tuple(StyledText(title, "bold") for title in ("STARTED", "NODE", "TOOK", "RESULT"))
ROWS_PER_COMMAND_LINE = 4
"""A long command takes at most a quarter of the panel."""
UNTRACKED_NOTE = "This is-leader line only asks who leads, so its runs are not recorded."


def job_panel(
    job: JobStatusPresenter | None,
    command: str,
    runs: Sequence[JobRunSummary],
    size: tuple[int, int],
) -> list[ScreenLine]:
    """Draw the panel. `command` is empty unless the user can read it, and `runs` until they have arrived."""
    width, height = size
    if job is None:
        return Frame("", "Job").around([(StyledText("no job is selected", "dim"),)], width, height)
    inner_width = width - FRAME_COLUMNS
    lines = wrap_and_clip(StyledText(command), inner_width, height // ROWS_PER_COMMAND_LINE)
    if job.status.lines:
        lines.append((cell(GAP.join(_line_facts(job)), "dim"),))
    if job.is_untracked:
        lines += wrap_and_clip(StyledText(UNTRACKED_NOTE, "dim"), inner_width, height)
    elif job.status.recent:
        rows = (_run_row(job, run) for run in runs[: height - FRAME_ROWS - len(lines) - 1])
        lines += grid([RUN_TITLES, *rows], right_aligned=[2])
    else:
        lines.append((StyledText("no run so far", "dim"),))
    frame = Frame("", shorten_name(job.displayed_name, width // 2), StyledText("enter opens", "dim"))
    return frame.around(lines, width, height)


def _line_facts(job: JobStatusPresenter) -> Iterator[str]:
    line = job.status.lines[0]
    yield job.location
    yield f"user {line.user}"
    yield job.schedule
    if job.is_untracked:  # no run names a node
        yield f"on {list_names([job.node_names.node(node) for node in line.nodes])}"


def _run_row(job: JobStatusPresenter, run: JobRunSummary) -> ScreenLine:
    state = state_cell(run, job.waiting_for)
    text = f"exit {run.code}" if run.state == "failed" and run.code else state.text
    return (
        StyledText(brief_local_time(run.started_ms, job.now_ms, with_zone=False)),
        cell("" if run.state == "missed" else job.node_names.node(run.node, MAX_NAME_WIDTH)),
        job.duration(run),
        StyledText(text, state.style or "green" * (run.state == "done")),
    )
