"""Each `--json` output has a complete and accurate schema in the manual."""

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import jsonschema
import pytest

from leader.base.snapshot import (
    ClusterStatusView,
    JobView,
    LeadershipHistoryView,
    RunView,
    StallOrClockJumpView,
)
from leader.cli.main import main
from leader.manual.tree import read_tree
from tests.support.schemas import SCHEMAS, check
from tests.unit.api.fakes import FakeSource, thread
from tests.unit.display.examples import CLUSTER, PAST, PAUSED

MOMENT = "2026-11-25T07:30:00Z"
RUNS = (
    RunView(MOMENT, "done", "web-1", 4610, 700, 90, 0),
    RunView(MOMENT, "missed", "web-2", 0, 60_700, None, None),
)


class FullyPopulatedSource(FakeSource):
    """A fake agent with data in every list."""

    shown: ClusterStatusView = CLUSTER

    def view(self) -> ClusterStatusView:
        return replace(self.shown, jobs=())


@pytest.fixture
def agent(tmp_path: Path) -> Iterator[FullyPopulatedSource]:
    """Serve a fake agent at `leader.sock`."""
    incidents = (StallOrClockJumpView("clock-jumped", MOMENT, 5, -3000, "the wall clock jumped"),)
    source = FullyPopulatedSource(
        job_views=(JobView("report", "default", 1, 0, RUNS),), past=LeadershipHistoryView(PAST, incidents)
    )
    with thread(tmp_path / "leader.sock", source):
        yield source


def json_output(capsys: pytest.CaptureFixture[str], directory: Path, *words: str) -> Any:
    """Run a command with `--json` and return its parsed output."""
    main([*words, "--json", "--socket", str(directory / "leader.sock")])
    return json.loads(capsys.readouterr().out)


def test_schemas_match_commands_with_json_option() -> None:
    """A schema is named after its command."""
    commands = read_tree().commands
    with_json = {one.name for one in commands for option in one.options if "--json" in option.names}
    assert with_json == SCHEMAS.keys() - {
        "annotations",
        "features",
        "quorum",
        "problems",
        "inventory",
        "job-status",
        "run-output",
        "runs",
        "safeguards",
        "services",
    }  # these describe routes and subcommands


@pytest.mark.parametrize("name", SCHEMAS)
def test_schema_is_valid_closed_and_fully_described(name: str) -> None:
    """No object allows undescribed fields, and every field is described and required."""
    jsonschema.Draft202012Validator.check_schema(SCHEMAS[name])
    for part in subschemas(SCHEMAS[name]):
        if part.get("type") == "object":
            assert "additionalProperties" in part
            assert part.get("properties", {}).keys() == set(part.get("required", ()))
        for field, schema in part.get("properties", {}).items():
            assert schema.get("description"), field


def subschemas(schema: object) -> Iterator[dict[str, Any]]:
    """Yield the schema and all nested schemas."""
    if isinstance(schema, dict):
        yield schema
        for inner in schema.values():
            yield from subschemas(inner)


@pytest.mark.parametrize("shown", [CLUSTER, PAUSED])
def test_status_history_and_jobs_output_match_schemas(
    agent: FullyPopulatedSource, tmp_path: Path, capsys: pytest.CaptureFixture[str], shown: ClusterStatusView
) -> None:
    """Every list has an entry."""
    agent.shown = shown
    check(json_output(capsys, tmp_path, "status", "--timeout", "30s"), "status")
    check(json_output(capsys, tmp_path, "history", "--timeout", "30s"), "history")
    check(json_output(capsys, tmp_path, "jobs"), "jobs")
    check(json_output(capsys, tmp_path, "jobs", "report"), "jobs", "job")


def test_doctor_output_matches_schema(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The missing configuration and agent guarantee some findings."""
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    document = json_output(
        capsys, tmp_path, "doctor", "--config", str(tmp_path / "none"), "--timeout", "100ms"
    )
    assert document["findings"]
    check(document, "doctor")


def test_status_and_jobs_schemas_share_job_definitions() -> None:
    """`leader status` shows a job with its last tick, and `leader jobs` with all ticks."""
    for part in ("job", "run", "term"):
        assert SCHEMAS["jobs"]["$defs"][part] == SCHEMAS["status"]["$defs"][part]


@pytest.mark.usefixtures("agent")
def test_undescribed_field_fails_schema_validation(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """A new field therefore cannot be left out of the schema."""
    document = json_output(capsys, tmp_path, "jobs")
    document["jobs"][0]["runs"][0]["colour"] = "red"
    with pytest.raises(jsonschema.ValidationError, match="colour"):
        check(document, "jobs")
