"""The table of output: chunks by position, their limits, and their owner."""

import sqlite3
from contextlib import closing
from random import Random

import pytest

from leader.jobs.run_log import database, output_table, retention
from leader.jobs.run_log.output_table import OutputChunk, OutputClaim, OutputKey
from leader.model.output_chunks import LOG_HEAD_BYTES, LOG_TAIL_BYTES, MAX_CHUNK_BYTES
from leader.model.output_deletions import OutputDeletion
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


@pytest.mark.parametrize("in_place", [False, True])
@pytest.mark.parametrize("is_trimmed", [False, True])
@pytest.mark.parametrize("seed", [10, 11, 18])
def test_erased_output_leaves_no_byte_in_the_files(tmp_path, seed, is_trimmed, in_place):
    """With these seeds, merely deleting the rows leaves copies in pages that SQLite has rebalanced."""
    random, kept = Random(seed), {}
    with closing(sqlite3.connect(tmp_path / "output.db")) as db:
        db.executescript(f"PRAGMA locking_mode = EXCLUSIVE; {database._SETTINGS} {output_table.SCHEMA}")
        for number in range(600):
            job = random.choice("abc")
            key = OutputKey(f"{job}:default", str(number))
            data = f"SECRET{job}".encode() * random.choice([2, 5, 30, 100, random.randrange(1, 900)])
            output_table.add_runs(db, [OutputClaim(key, "app", number)])
            output_table.add_chunk(db, key, "app", OutputChunk(1, 0, data), 1)
            if job != "a":
                kept[key] = data
        if is_trimmed:
            db.execute("DELETE FROM outputs WHERE job = 'a:default'")
        db.commit()
        output_table.erase(db, {"a:*": OutputDeletion(600)}, 600, in_place=in_place)
        assert not [file.name for file in tmp_path.iterdir() if b"SECRETa" in file.read_bytes()]
        assert {key: read_all(db, key) for key in kept} == kept
        assert db.execute("PRAGMA journal_mode").fetchone() == ("wal",)


def test_erasing_keeps_later_runs_and_rebuilds_the_file_once(db):
    """A run that is named or dated in the future is erased, although its time is after the deletion."""
    times = {"same": 10, "later": 11, "named": 12, "future": 21}
    output_table.add_runs(db, [OutputClaim(KEY._replace(id=name), "app", at) for name, at in times.items()])
    db.commit()
    statements = []
    db.set_trace_callback(statements.append)
    for _ in range(2):
        output_table.erase(db, {KEY.job: OutputDeletion(10, ("named",))}, 20, in_place=False)
    assert db.execute("SELECT id FROM outputs").fetchall() == [("later",)]
    assert statements.count("VACUUM;") == 1


def test_page_ends_before_omitted_bytes_and_the_next_begins_after_them(db):
    """The reader sees the omission from the position."""
    for position, data in ((0, b"ab"), (2, b"cd"), (10, b"ef")):
        output_table.add_chunk(db, KEY, "app", OutputChunk(1, position, data), 5)
    pages = [output_table.read(db, KEY, 1, position, 99) for position in (0, 4)]
    assert [(page.position, page.data, page.has_more) for page in pages] == [
        (0, b"abcd", True),
        (10, b"ef", False),
    ]


def test_chunk_pushes_out_the_middle_and_its_repetition_takes_no_room(db):
    """Only the last byte of the first chunk is still within the tail."""
    last = OutputChunk(1, LOG_HEAD_BYTES + LOG_TAIL_BYTES, b"yz")
    for chunk in (OutputChunk(1, LOG_HEAD_BYTES, b"abc"), last, last):
        output_table.add_chunk(db, KEY, "app", chunk, 5)
    assert db.execute("SELECT data FROM chunks ORDER BY position").fetchall() == [(b"c",), (b"yz",)]


@pytest.mark.parametrize(
    ("chunk", "has_next_attempt", "next_attempt_ms"),
    [
        (OutputChunk(1, 0, b"", "run"), False, None),
        (OutputChunk(1, 0, b"", "attempt"), True, None),
        (OutputChunk(2, 0, b"x"), True, 5),
    ],
)
def test_retry_shows_in_the_attempts_end_or_in_a_later_chunk(db, chunk, has_next_attempt, next_attempt_ms):
    """Either may arrive first."""
    output_table.add_chunk(db, KEY, "app", chunk, 5)
    stored = output_table.read(db, KEY, 1, 0, 1)
    assert (stored.has_next_attempt, stored.next_attempt_ms) == (has_next_attempt, next_attempt_ms)


@pytest.mark.parametrize(
    "write",
    [
        lambda db: output_table.add_runs(db, []),
        lambda db: output_table.add_chunk(db, KEY, "app", OutputChunk(1, 0, b"x"), 5),
    ],
    ids=["claim", "chunk"],
)
def test_each_write_trims_a_file_beyond_an_eighth_of_a_small_disk(db, disk, write):
    """Claims alone could fill it too."""
    disk.total = 8 * len(db.serialize())
    write(db)
    assert output_table.read(db, KEY, 1, 0, 1)
    disk.total -= 8
    write(db)
    assert output_table.read(db, KEY, 1, 0, 1) is None


@pytest.mark.parametrize(
    "remove",
    [
        lambda db: output_table.expire(db, 2),
        lambda db: output_table.erase(db, {KEY.job: OutputDeletion(1)}, 2, in_place=False),
    ],
    ids=["expiry", "deletion"],
)
def test_job_without_output_loses_its_share_and_leaves_nothing_in_the_write_ahead_log(db, remove):
    """Old copies of its pages would stay there."""
    statements = []
    db.commit()
    db.set_trace_callback(statements.append)
    remove(db)
    assert statements[-1] == "PRAGMA wal_checkpoint(TRUNCATE)"
    assert db.execute("SELECT job FROM shares").fetchall() == [(retention.ANY_JOB,)]


@pytest.mark.parametrize("in_place", [False, True])
def test_known_deletion_erases_a_row_that_was_written_after_it(db, in_place):
    """Its claim was still queued. Only a rebuild in place goes without a journal, and a new run stays."""
    deletions, statements = {KEY.job: OutputDeletion(1)}, []
    db.set_trace_callback(statements.append)
    for _ in range(2):
        output_table.add_runs(db, [OutputClaim(KEY, "app", 1), OutputClaim(KEY._replace(id="new"), "app", 2)])
        db.commit()
        output_table.erase(db, deletions, 2, in_place=in_place)
    assert db.execute("SELECT id FROM outputs").fetchall() == [("new",)]
    assert ("PRAGMA journal_mode = OFF" in statements) == in_place
