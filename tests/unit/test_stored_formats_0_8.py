"""The formats that version 0.8 adds: a ticket's hold, and the table of command durations."""

import json

import pytest

from leader.job_history.tickets import TICKET_SCHEMA
from leader.job_history.waiting.durations import COMMAND_DURATION_SCHEMA
from leader.model.run_details import RunTicket


@pytest.mark.parametrize(
    ("schema", "table", "text", "value"),
    [
        (COMMAND_DURATION_SCHEMA, "command-durations", "1500", 1500),
        (
            TICKET_SCHEMA,
            "run-tickets",
            '[{"nonce": "a", "held_until_ms": 9}]',
            (RunTicket("a", held_until_ms=9),),
        ),
    ],
)
def test_record_keeps_its_table_and_text(schema, table, text, value):
    """It is read and written in that form."""
    assert schema.decode(json.loads(text)) == value
    assert (schema.name, json.dumps(schema.encode(value))) == (table, text)
