"""Each `--json` has a schema in the manual, which is whole and true."""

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
from tests.unit.tui.examples import CLUSTER, PAST, PAUSED

MOMENT = "2026-11-25T07:30:00Z"
RUNS = (
    RunView(MOMENT, "done", "web-1", 4610, 700, 90, 0),
    RunView(MOMENT, "missed", "web-2", 0, 60_700, None, None),
)


class Full(FakeSource):
    """An agent with something to tell of everything."""

    shown: ClusterStatusView = CLUSTER

    def view(self) -> ClusterStatusView:
        return replace(self.shown, jobs=(replace(self.ledger[0], runs=RUNS[:1]),))


@pytest.fixture
def agent(tmp_path: Path) -> Iterator[Full]:
    """One that answers at `leader.sock`."""
    incidents = (StallOrClockJumpView("clock-jumped", MOMENT, 5, -3000, "the wall clock jumped"),)
    source = Full(
        ledger=(JobView("report", "default", 1, 0, RUNS),), past=LeadershipHistoryView(PAST, incidents)
    )
    with thread(tmp_path / "leader.sock", source):
        yield source


def printed(capsys: pytest.CaptureFixture[str], directory: Path, *words: str) -> Any:
    """What a command prints for programs."""
    main([*words, "--json", "--socket", str(directory / "leader.sock")])
    return json.loads(capsys.readouterr().out)


def test_each_command_with_json_has_a_schema_and_no_other_one() -> None:
    """By the command's name."""
    commands = read_tree().commands
    with_json = {one.name for one in commands for option in one.options if "--json" in option.names}
    assert with_json == SCHEMAS.keys() - {
        "quorum",
        "uncertain-runs",
        "problems",
        "inventory",
        "job-status",
    }  # these describe routes


@pytest.mark.parametrize("name", SCHEMAS)
def test_a_schema_is_whole(name: str) -> None:
    """Valid itself; no object takes what is not described, and each field is, and must be there."""
    jsonschema.Draft202012Validator.check_schema(SCHEMAS[name])
    for part in parts(SCHEMAS[name]):
        if part.get("type") == "object":
            assert "additionalProperties" in part
            assert part.get("properties", {}).keys() == set(part.get("required", ()))
        for field, schema in part.get("properties", {}).items():
            assert schema.get("description"), field


def parts(schema: object) -> Iterator[dict[str, Any]]:
    """It, and all schemas within it."""
    if isinstance(schema, dict):
        yield schema
        for inner in schema.values():
            yield from parts(inner)


@pytest.mark.parametrize("shown", [CLUSTER, PAUSED])
def test_what_an_agent_tells_has_the_form(
    agent: Full, tmp_path: Path, capsys: pytest.CaptureFixture[str], shown: ClusterStatusView
) -> None:
    """With something in every list."""
    agent.shown = shown
    check(printed(capsys, tmp_path, "status"), "status")
    check(printed(capsys, tmp_path, "history"), "history")
    check(printed(capsys, tmp_path, "jobs"), "jobs")
    check(printed(capsys, tmp_path, "jobs", "report"), "jobs", "job")


def test_what_the_doctor_finds_has_the_form(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Without a configuration and an agent there is something to find."""
    document = printed(capsys, tmp_path, "doctor", "--config", str(tmp_path / "none"), "--timeout", "100ms")
    assert document["findings"]
    check(document, "doctor")


def test_a_job_has_the_same_form_in_both_places() -> None:
    """`leader status` shows it with its last tick, `leader jobs` with all."""
    for part in ("job", "run", "term"):
        assert SCHEMAS["jobs"]["$defs"][part] == SCHEMAS["status"]["$defs"][part]


@pytest.mark.usefixtures("agent")
def test_a_field_that_is_not_described_is_found(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """So a new one cannot be forgotten."""
    document = printed(capsys, tmp_path, "jobs")
    document["jobs"][0]["runs"][0]["colour"] = "red"
    with pytest.raises(jsonschema.ValidationError, match="colour"):
        check(document, "jobs")
