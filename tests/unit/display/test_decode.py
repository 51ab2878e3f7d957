"""Decoding the agent's JSON into the status view."""

import json

import pytest

from leader.display.decode import read_agent
from tests.unit.display.examples import CLUSTER, document


def test_status_round_trips_through_json() -> None:
    """No field is lost."""
    assert read_agent(json.loads(json.dumps(document()))) == CLUSTER


def test_unknown_status_fields_are_ignored() -> None:
    """A newer agent may add fields at any level."""
    newer = {**document(), "mood": "good"}
    newer["elections"] = [{**election, "colour": "red"} for election in newer["elections"]]
    assert read_agent(newer) == CLUSTER


@pytest.mark.parametrize("broken", [{}, {**document(), "elections": 7}, {**document(), "nodes": [{}]}])
def test_malformed_status_raises_value_error(broken: dict[str, object]) -> None:
    """The caller turns the error into a message for the user."""
    with pytest.raises(ValueError, match="not the response of an agent"):
        read_agent(broken)


def test_unknown_role_raises_value_error() -> None:
    """So does any other value that this version cannot display."""
    unknown = document()
    unknown["elections"][0]["role"] = "emperor"
    with pytest.raises(ValueError, match="emperor"):
        read_agent(unknown)
