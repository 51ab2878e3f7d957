"""The status of each job: its history joined with the crontab lines of all nodes.

These classes are the JSON of `/v1/job-status`. Points in time are Unix milliseconds.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any, TypeVar

from leader.protocol.inventory import GuardedCrontabLine, NodeCronSnapshot
from leader.protocol.job_history import END_STATES, JobHistory, JobHistoryEntry
from leader.protocol.runs import MAX_STORED_RUNS, JobKey, RunState

MAX_REASON_CHARS = 200


@dataclass(frozen=True, slots=True)
class JobDisableRecord:
    """An operator's order to skip a job's scheduled runs, until `until_ms` or until it is enabled."""

    since_ms: int
    until_ms: int | None
    reason: str
    user: str
    node: str

    def applies_at(self, wall_ms: int) -> bool:
        """Return whether the job is still disabled at the Unix time `wall_ms`."""
        return self.until_ms is None or wall_ms < self.until_ms


@dataclass(frozen=True, slots=True)
class JobRunStatus:
    """One run of a job, for display. `duration_ms` and the exit `code` are None if it reported no result."""

    id: str
    state: str
    node: str
    term: int
    started_ms: int
    duration_ms: int | None
    code: int | None
    manual: bool


@dataclass(frozen=True, slots=True)
class JobCrontabLineView:
    """A crontab line that calls a job, and the nodes that have it."""

    file: str
    number: int
    user: str
    guard: str
    schedule: str
    time_zone: str
    may_claim: bool
    next_run_ms: int | None
    nodes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class JobStatus:
    """One job's schedule, results and disabled state; `manual/schemas/job-status.json` describes them."""

    job: str
    election: str = "default"
    lines: tuple[JobCrontabLineView, ...] = ()
    next_run_ms: int | None = None
    removed: bool = False
    disabled: JobDisableRecord | None = None
    failure: JobRunStatus | None = None
    cleared_ms: int | None = None
    running: tuple[JobRunStatus, ...] = ()
    last_result: JobRunStatus | None = None
    last_call_ms: int | None = None
    last_success_ms: int | None = None
    longest_success_ms: int | None = None
    skips_in_a_row: int = 0
    skipped_total: int = 0
    has_output: bool = False
    recent: tuple[str, ...] = ()
    runs: tuple[JobRunStatus, ...] = ()


@dataclass(frozen=True, slots=True)
class JobStatusReport:
    """The status of all jobs as one node sees it, plus any errors in storing job data."""

    node: str
    now_ms: int
    jobs: tuple[JobStatus, ...] = ()
    synced: bool = True
    outdated_nodes: tuple[str, ...] = ()
    storage_problem: str = ""
    limit_warning: str = ""


@dataclass(frozen=True, slots=True)
class JobOutputView:
    """The end of a failed run's output, with control characters and invalid UTF-8 escaped."""

    job: str
    election: str
    run: JobRunStatus
    is_last_failure: bool
    truncated: bool
    text: str


Model = TypeVar("Model")
FIELD_MODELS: dict[str, type] = {
    "jobs": JobStatus,
    "lines": JobCrontabLineView,
    "disabled": JobDisableRecord,
    **dict.fromkeys(("failure", "running", "last_result", "run", "runs"), JobRunStatus),
}
"""The dataclass of each field that holds objects."""


def decode_job_document(model: type[Model], document: Mapping[str, Any]) -> Model:
    """Convert the agent's JSON response about jobs to an instance of the dataclass `model`.

    Unknown fields are ignored, since a newer agent may add some.

    Raises:
        ValueError: the response is invalid.
    """
    known, values = vars(model)["__dataclass_fields__"], {}
    try:
        for name, value in document.items():
            if name not in known:
                continue
            if value and name in FIELD_MODELS:
                values[name] = _decode_field(FIELD_MODELS[name], value)
            else:
                values[name] = tuple(value) if type(value) is list else value
        return model(**values)
    except (TypeError, AttributeError) as error:
        raise ValueError(f"not the jobs of an agent: {error}") from error


def _decode_field(model: type, value: Any) -> object:  # noqa: ANN401 - JSON
    if isinstance(value, list):
        return tuple([decode_job_document(model, item) for item in value])
    return decode_job_document(model, value)


def run_status(run: JobHistoryEntry) -> JobRunStatus:
    """Convert a job history entry to the form used in status output."""
    duration_ms, code = (run.duration_ms, run.code) if run.state in END_STATES else (None, None)
    return JobRunStatus(
        run.nonce, run.state, run.node, run.term, run.tick_ms, duration_ms, code, run.is_manual
    )


def job_status(history: JobHistory, alive: Collection[str], *, with_runs: bool) -> JobStatus:
    """Summarize a job's history for status output.

    An unfinished run is shown as interrupted if its node is not in `alive`. `with_runs` adds the full list of
    runs.
    """
    if lost := [run for run in history.running if run.node not in alive]:
        history = history.with_runs(run._replace(state=RunState.INTERRUPTED) for run in lost)
    runs = [run for run in history.runs if run.state != RunState.TAKEN]
    result = next((run for run in runs if run.state in END_STATES), None)
    success = history.last_success
    return JobStatus(
        *history.key,
        failure=run_status(history.failure) if history.failure else None,
        cleared_ms=history.cleared_ms or None,
        running=tuple(map(run_status, history.running)),
        last_result=run_status(result) if result else None,
        last_call_ms=next((run.tick_ms for run in runs if not run.is_manual), None),
        last_success_ms=success.tick_ms + success.duration_ms if success else None,
        longest_success_ms=history.longest_success_ms if success else None,
        skips_in_a_row=history.skips_in_a_row,
        skipped_total=history.skipped_total,
        recent=tuple(run.state for run in runs[:MAX_STORED_RUNS]),
        runs=tuple(map(run_status, runs)) if with_runs else (),
    )


def lines_by_job(
    nodes: Iterable[NodeCronSnapshot], now_ms: int
) -> dict[JobKey, tuple[JobCrontabLineView, ...]]:
    """Group the crontab lines of all nodes by job, listing a line that several nodes share only once."""
    by_inventory: dict[object, tuple[tuple[GuardedCrontabLine, ...], list[str]]] = {}
    for node in nodes:
        if node.inventory is not None:
            identity = node.status.digest or id(node.inventory)
            by_inventory.setdefault(identity, (node.inventory.lines, []))[1].append(node.node)
    jobs: dict[JobKey, dict[JobCrontabLineView, list[str]]] = {}
    for lines, names in by_inventory.values():
        for line in lines:
            source = line.file, line.number, line.user, line.guard, line.schedule.text, line.zone.name
            status = JobCrontabLineView(*source, line.may_claim, line.next_run_ms(now_ms), ())
            jobs.setdefault((line.job, line.election), {}).setdefault(status, []).extend(names)
    return {
        key: tuple(replace(line, nodes=tuple(sorted(set(names)))) for line, names in statuses.items())
        for key, statuses in jobs.items()
    }


def escape_output(data: bytes) -> str:
    """Decode a job's output, escaping everything that is not printable except tabs and line breaks."""
    text = data.decode(errors="backslashreplace").replace("\r\n", "\n")
    return "".join(char if char.isprintable() or char in "\n\t" else ascii(char)[1:-1] for char in text)
