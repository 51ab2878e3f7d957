"""The arguments of `jobs.lua`, and the validation of its replies."""

import pytest

from leader.jobs.claims import wire
from leader.jobs.claims.runs import (
    CLAIM_TABLE_LIMIT,
    ClaimScheduledRun,
    ConfirmHolder,
    JobRunsRedisRequest,
    ReadRuns,
)
from leader.model.runs import MAX_STORED_RUNS, RunRecord, RunState
from leader.redis_client.keyspace import ClusterRedisKeyspace
from tests.unit.jobs.claims.claim_driver import HOLDER

READ = JobRunsRedisRequest("report", ReadRuns())
RUN = RunRecord("report", "mine", RunState.FAILED, "a", "default", 7, 1000, age_ms=-5, duration_ms=20, code=3)
FIELDS = ["report", "mine", "failed", "a", "default", "7", "1000", "-5", "20", "3"]
MAX_RUNS = 500 * MAX_STORED_RUNS
HEADER_ARGUMENTS, CALL_ARGUMENTS, INDEX_POSITION = 6, 15, 12


def reply(*runs: list[str]) -> list[object]:
    """Build the reply to one read."""
    return ["1", "process", [["seen", *runs]]]


def test_confirmation_and_claim_name_the_key_of_their_own_election() -> None:
    """Lua counts the keys from 1. A read needs no lease record."""
    keyspace = ClusterRedisKeyspace("prod", "a", 0)
    operations = ReadRuns(), ConfirmHolder("other", HOLDER), ClaimScheduledRun(HOLDER, RUN, 45_000)
    calls = [JobRunsRedisRequest("report", operation) for operation in operations]
    keys, arguments = wire.encode(keyspace, calls, 0, CLAIM_TABLE_LIMIT)
    assert keys == [keyspace.jobs_key, keyspace.record_key("other"), keyspace.record_key("default")]
    assert arguments[HEADER_ARGUMENTS + INDEX_POSITION :: CALL_ARGUMENTS] == ["0", "2", "3"]


@pytest.mark.parametrize(("holder", "argument"), [(HOLDER, str(HOLDER)), (None, "")])
def test_claim_names_its_holder_unless_the_lease_has_ended(holder, argument: str) -> None:
    """A former leader finishes its claim without one."""
    calls = [JobRunsRedisRequest("report", ClaimScheduledRun(holder, RUN, 45_000))]
    _, arguments = wire.encode(ClusterRedisKeyspace("prod", "a", 0), calls, 0, CLAIM_TABLE_LIMIT)
    assert arguments[HEADER_ARGUMENTS + INDEX_POSITION + 1] == argument


def test_largest_allowed_reply_is_decoded() -> None:
    """One job name may have runs in 500 elections."""
    assert wire.decode(reply(*[FIELDS] * MAX_RUNS), [READ]).results[0].runs == (RUN,) * MAX_RUNS


@pytest.mark.parametrize(
    ("malformed", "error"),
    [
        ([*reply(), "more"], "4 parts"),
        (["1", "process", []], "0 answers to 1 calls"),
        (reply(FIELDS[1:]), "9 fields"),
        (reply(*[FIELDS] * (MAX_RUNS + 1)), "5001 runs"),
    ],
)
def test_malformed_reply_is_rejected(malformed: list[object], error: str) -> None:
    """A server's replies are untrusted."""
    with pytest.raises(ValueError, match=error):
        wire.decode(malformed, [READ])


def test_digests_are_limited_to_the_jobs_that_a_server_stores() -> None:
    """Each job needs a digest."""
    fields = ["report", "digest"] * CLAIM_TABLE_LIMIT.max_jobs
    assert wire.decode_digests(fields) == {"report": "digest"}
    with pytest.raises(ValueError, match="jobs"):
        wire.decode_digests([*fields, "other", "digest"])
    with pytest.raises(ValueError, match="shorter"):
        wire.decode_digests(["report"])
