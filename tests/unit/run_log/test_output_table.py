"""The table of output: chunks by position, their limits, and their owner."""

from contextlib import closing
from random import Random

import pytest

from leader.model.output_chunks import LOG_HEAD_BYTES, LOG_TAIL_BYTES, MAX_CHUNK_BYTES
from leader.run_log import output_table, retention
from leader.run_log.output_table import OutputChunk, OutputClaim, OutputKey
from tests.support.run_log import database_in_memory

KEY = OutputKey("pay:default", "run1")


@pytest.fixture
def db():
    """Provide a log in which the user app has claimed `KEY`."""
    with closing(database_in_memory(output_table.SCHEMA)) as connection:
        output_table.add_runs(connection, [OutputClaim(KEY, "app", 1)])
        yield connection


def read_all(db, key=KEY) -> bytes:
    """Return all stored bytes of the first attempt."""
    page = output_table.read(db, key, 1, 0, 4096)
    data = page.data
    while page.has_more:
        page = output_table.read(db, key, 1, page.position + len(page.data), 4096)
        assert 0 < len(page.data) <= 4096
        data += page.data
    return data


@pytest.mark.parametrize("size", [0, 1, LOG_HEAD_BYTES, 2**17, 2**17 + 1, 500_000])
def test_agent_keeps_exactly_head_and_tail_of_repeated_and_overlapping_chunks(db, size):
    """The client sends everything, and goes on after its last chunk."""
    random = Random(size)
    data, sent = random.randbytes(size), 0
    while sent < size:
        position = max(0, sent - random.choice((0, 0, 100, 9000)))
        part = data[position : position + random.randrange(MAX_CHUNK_BYTES + 1)]
        assert output_table.add_chunk(db, KEY, "app", OutputChunk(1, position, part), 5)
        sent = max(sent, position + len(part))
    for chunk in (OutputChunk(1, size, b"", "run"), OutputChunk(1, size, b"late")):
        assert output_table.add_chunk(db, KEY, "app", chunk, 5)
    assert read_all(db) == data[:LOG_HEAD_BYTES] + data[LOG_HEAD_BYTES:][-LOG_TAIL_BYTES:]
    assert output_table.read(db, KEY, 1, size, 1).end == "run"
    assert 0 < db.execute("SELECT sum(size) FROM shares").fetchone()[0] - len(read_all(db)) < 3000


def test_only_the_first_claimant_can_add_output(db):
    """Posting first, or repeating the claim, gives another user nothing."""
    output_table.add_runs(db, [OutputClaim(KEY, "other", 2)])
    chunk = OutputChunk(1, 0, b"forged")
    assert not output_table.add_chunk(db, KEY, "other", chunk, 5)
    assert not output_table.add_chunk(db, KEY._replace(id="unclaimed"), "other", chunk, 5)
    assert (output_table.read(db, KEY, 1, 0, 9).owner, read_all(db)) == ("app", b"")


def test_full_file_keeps_failures_and_each_jobs_last_output(db, monkeypatch):
    """The oldest output is larger than a fair share."""
    monkeypatch.setattr(retention, "MAX_FILE_BYTES", 400_000)
    for position in range(0, 80_000, 8000):
        output_table.add_chunk(db, KEY, "app", OutputChunk(1, position, bytes(8000)), 5)
    keys = [OutputKey(f"job{number % 10}:default", f"run{number}") for number in range(1000)]
    for number, key in enumerate(keys):
        output_table.add_runs(db, [OutputClaim(key, "app", number)], failures=keys[:1])
        output_table.add_chunk(db, key, "app", OutputChunk(1, 0, bytes(3000), "run"), 5)
    assert len(db.serialize()) < 430_000
    assert [len(read_all(db, key)) for key in (KEY, keys[0], *keys[-30:])] == [80_000] + [3000] * 31
    assert output_table.read(db, keys[10], 1, 0, 1) is None


def test_expiry_deletes_a_runs_chunks(db):
    """A run of the limit's own time stays."""
    output_table.add_chunk(db, KEY, "app", OutputChunk(1, 0, b"secret"), 5)
    output_table.expire(db, 1)
    assert read_all(db) == b"secret"
    output_table.expire(db, 2)
    assert db.execute("SELECT count(*) FROM chunks").fetchone() == (0,)
