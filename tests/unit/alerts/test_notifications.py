"""The text of notifications, and the stored format of alerts."""

import json
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from leader.alerts.clauses import with_ending
from leader.alerts.messages import (
    MAX_SHORT_TEXT_BYTES,
    AlertMessage,
    build_message,
    format_line,
    format_text,
)
from leader.alerts.notification_policy import Alert, AlertDeliveryRecord, Notification
from leader.alerts.notifications import AlertCommandRunner
from leader.alerts.records import ALERT_SCHEMA, DELIVERY_FAILURE_SCHEMA
from leader.model.cluster_state import DeliveryFailure
from leader.problems.model import AlertResolution, Problem
from leader.records.model import SharedRecord
from leader.records.table import ReplicatedRecordTable
from tests.unit.problems.safeguard_examples import healthy_state

FAILED = Problem("failed", "pay failed", job="pay", location="/etc/crontab:3", command="leader job logs pay")


@pytest.mark.parametrize(
    ("fields", "has_command"), [({}, False), ({"own_remedy": "restart it"}, True), ({"job": "pay"}, True)]
)
def test_status_command_is_left_out_only_if_the_advice_is_the_remedy(
    fields: dict, *, has_command: bool
) -> None:
    """After "run: leader resume", it would look like a part of that command."""
    problem = Problem("no-spare", "a fault", advice="run: leader resume", command="leader status", **fields)
    line = format_line(Notification(Alert(problem, 0), True, False))
    assert line.endswith(": leader status") is has_command


def test_failure_line_names_crontab_line_and_logs_command() -> None:
    """The line alone is enough."""
    line = format_line(Notification(Alert(FAILED, 0), True, False))
    assert line == "pay failed (/etc/crontab:3): leader job logs pay"


@pytest.mark.parametrize("resolution", AlertResolution)
def test_only_success_is_described_as_recovery(resolution: AlertResolution) -> None:
    """A cleared or removed job may still be broken."""
    notification = Notification(Alert(FAILED, 0, resolution=resolution), False, True)
    line = format_line(with_ending(healthy_state(), notification))
    assert ("recovered" in line) == (resolution is AlertResolution.RECOVERED)


def test_notification_text_always_fits_into_environment_variables() -> None:
    """Otherwise the command could not be started, at any retry."""
    entries = [Notification(Alert(Problem("drift", "\0\n\udcff" + "語" * 300), 0), True, False)] * 500
    subprocess.run(["true"], env={"A": format_text(entries)}, check=True)
    assert set(format_text(entries).splitlines()) == {format_line(entries[0]), "and more: leader jobs"}


@pytest.mark.parametrize(("count", "words"), [(1, 2000), (40, 10), (3000, 10)])
def test_short_message_has_counts_and_a_command(count: int, words: int) -> None:
    """It also fits if a single line is too long."""
    entries = [Notification(Alert(replace(FAILED, fault="語" * words), 0), True, False)] * count
    message = build_message(entries, MAX_SHORT_TEXT_BYTES)
    assert len(message.text.encode()) <= 1000
    assert message.text.startswith("語")
    assert f"{count} reported and 0 resolved: leader health" in message.text
    assert message.environment()["LEADER_JOBS"] == "pay"


def test_job_list_has_whole_names_and_fits_into_an_environment_variable() -> None:
    """Problems of the cluster add no name."""
    jobs = [f"{number:064}" for number in range(3000)]
    entries = [Notification(Alert(replace(FAILED, job=job), 0), True, False) for job in ("", *jobs)]
    environment = build_message(entries).environment()
    subprocess.run(["true"], env=environment, check=True)
    listed = environment["LEADER_JOBS"].split(" ")
    assert listed == jobs[: len(listed)]


def test_delivery_failure_record_ignores_unknown_fields() -> None:
    """A later release may add some."""
    failures = (DeliveryFailure("a", "1.0", "abc123", 1, "exited with 1", None),)
    document = {"failures": [{**failures[0]._asdict(), "new": 1}], "new": 1}
    assert DELIVERY_FAILURE_SCHEMA.decode(document) == failures
    assert DELIVERY_FAILURE_SCHEMA.decode(DELIVERY_FAILURE_SCHEMA.encode(failures)) == failures


def test_alert_survives_storage() -> None:
    """An overlong message is cut instead of refused."""
    writer, reader = ReplicatedRecordTable(ALERT_SCHEMA), ReplicatedRecordTable(ALERT_SCHEMA)
    writer.put(
        "a",
        Alert(
            FAILED, 5, 2, True, AlertResolution.CLEARED, 9, False, {"r": AlertDeliveryRecord(1, "n", True, 7)}
        ),
    )
    writer.put("b", Alert(replace(FAILED, fault="😀" * 10**5, location="😀" * 4096), 5))
    for record in writer.records.values():
        reader.receive(record)
    assert reader["a"] == writer["a"]


@pytest.mark.parametrize("field", ["problem", "raised_ms", "episode", "deliveries"])
@pytest.mark.parametrize("value", ["x", [1], {"a": 1}, 1.5])
def test_malformed_alert_is_rejected(field: str, value: object) -> None:
    """The record store handles ValueError."""
    text = json.dumps({**ALERT_SCHEMA.encode(Alert(FAILED, 0)), field: value})
    with pytest.raises(ValueError, match="valid"):
        ReplicatedRecordTable(ALERT_SCHEMA).receive(SharedRecord.create("alerts/a", 1, text, pinned=False))


@pytest.mark.parametrize(
    ("command", "shared"),
    [
        ("echo 'no route to /services/token' >&2; exit 9", "exited with 9"),
        ("no-such-program --key token", "exited with 127, so a program is missing"),
    ],
)
async def test_shared_error_omits_the_commands_output(command: str, shared: str) -> None:
    """Every user of every node can read that error, and the output may quote a token."""
    error = await AlertCommandRunner(command, {}).send(AlertMessage("text"))
    assert error.fault == shared


def test_resolved_message_omits_the_advice() -> None:
    """The first message has it. The punctuation of the fault does not matter."""
    alert = Alert(Problem("server-down", "r1 (a; b) hangs", note="2 of 3 servers", advice="restart it"), 0)
    assert format_line(Notification(alert, True, False)) == "r1 (a; b) hangs (2 of 3 servers); restart it"
    resolved = replace(alert, resolution=AlertResolution.RECOVERED)
    assert (
        format_line(Notification(resolved, False, True, ending="it is back"))
        == "resolved: it is back; was: r1 (a; b) hangs"
    )


async def test_stored_alert_reaches_its_command_only_as_data(tmp_path: Path) -> None:
    """Anyone with the Redis password can write an alert, and an operator chooses a job's name."""
    marker, received = tmp_path / "marker", tmp_path / "received"
    attack = f"'; touch {marker}; '\"; touch {marker}; \" $(touch {marker})"
    forged = Alert(replace(FAILED, fault=attack, location=attack), 0)
    alert = ALERT_SCHEMA.decode(ALERT_SCHEMA.encode(forged))
    runner = AlertCommandRunner(f'echo "$LEADER_TEXT" $LEADER_SUMMARY >{received}', {})
    message = build_message([Notification(alert, True, False)])._replace(summary=attack)
    assert not await runner.send(message)
    assert attack in received.read_text()
    assert not marker.exists()
