"""Sentences keep the marks of their names and times, through all ways of combining and sending them."""

import copy
import json

import pytest

from leader.base.codec import encode_json
from leader.base.documents import decode_document, internal_fields, public_fields
from leader.base.sanitize import printable
from leader.base.sentence import Mention, Sentence, fill, join, nodes_are, parts_of, reword
from leader.base.stored_reasons import decode_reason
from leader.model.faults import FaultText
from leader.problems.model import Problem

HOST, TIME = "web1.example.com", "2026-01-31T12:00:00Z"
DOWN = Sentence(t"{HOST:node} is down")


def marked(text):
    """Return the text with each mention in brackets, after its kind."""
    return "".join(f"[{p.kind} {p.text}]" if isinstance(p, Mention) else p for p in parts_of(text))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (DOWN, f"[node {HOST}] is down"),
        ("a " + DOWN + "!", f"a [node {HOST}] is down!"),
        (Sentence(t"{DOWN} since {TIME:time}"), f"[node {HOST}] is down since [time {TIME}]"),
        (Sentence(t"{0.5:.0%} of {7} on {HOST}"), f"50% of 7 on {HOST}"),
        (Sentence(t"{list('abcde'):jobs}"), "[job a], [job b], [job c] and 2 more"),
        (Sentence(t"{list('abc'):servers}"), "[server a], [server b], [server c]"),
        (nodes_are(["a"]) + " and " + nodes_are(["b", "c"]), "[node a] is and [node b], [node c] are"),
        (join("; ", ("", DOWN, "", "start it")), f"[node {HOST}] is down; start it"),
        (fill("{{{cause}}} on {name:node}", cause=DOWN, name="b"), f"{{[node {HOST}] is down}} on [node b]"),
        (str(FaultText("a", DOWN, advice="b")), f"a: [node {HOST}] is down; b"),
        (printable(DOWN), f"[node {HOST}] is down"),
        (copy.deepcopy(DOWN), f"[node {HOST}] is down"),
        (f"{DOWN}.", f"{HOST} is down."),
    ],
)
def test_combined_sentence_keeps_its_marks_unless_it_is_an_f_string(text, expected):
    """As a string, it has the exact words."""
    assert marked(text) == expected
    assert text == "".join(part if isinstance(part, str) else part.text for part in parts_of(text))


def test_reword_replaces_only_the_given_kinds():
    """The same word without a mark is somebody's text."""
    text = reword(Sentence(t"{HOST:node} at {TIME:time}: {HOST}"), node=str.upper)
    assert marked(text) == f"{HOST.upper()} at [time {TIME}]: {HOST}"


def test_only_the_internal_document_has_the_marks_and_the_further_fields():
    """The public one is released, and its schema is closed."""
    problem = Problem("server-down", DOWN, nodes=(HOST,))
    public, internal = (
        json.loads(json.dumps(problem, default=it)) for it in (public_fields, internal_fields)
    )
    assert (tuple(public), public["message"]) == (Problem.JSON_FIELDS, f"{HOST} is down")
    received = decode_document(Problem, internal)
    assert (received, marked(received.fault)) == (problem, marked(DOWN))


def test_stored_sentence_is_plain_text():
    """The reason of a pause reaches the registry entry, whose encoding must never fail."""
    assert encode_json({"reason": DOWN}) == f'{{"reason":"{HOST} is down"}}'
    with pytest.raises(TypeError):
        encode_json(object())


@pytest.mark.parametrize(
    ("text", "author", "expected"),
    [
        (f"by root until {TIME}", "", f"by root until [time {TIME}]"),
        (f"{HOST} has a higher priority.", "", f"[node {HOST}] has a higher priority."),
        (f"Redis server {HOST}:7380/0 is silent", "", f"Redis server [server {HOST}:7380/0] is silent"),
        (f"/srv/{HOST} of root@{HOST} is full", "", f"/srv/{HOST} of root@{HOST} is full"),
        ("this node's agent is stopping", "", "this node's agent is stopping"),
        ("this node's agent is stopping", "web2", "[node web2]'s agent is stopping"),
    ],
)
def test_stored_reason_gets_its_marks_back(text, author, expected):
    """A path or an account has no name that could be shortened."""
    assert marked(decode_reason(text, author)) == expected
