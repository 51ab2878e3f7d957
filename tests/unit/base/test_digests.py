"""Digests keep their released values, with and without Python's built-in BLAKE2b."""

import ast
import hashlib
import sys
from collections.abc import Iterator
from pathlib import Path
from random import Random
from types import SimpleNamespace

import pytest

from leader.alerts.notifications import AlertCommandRunner
from leader.alerts.tables import alert_key
from leader.base import digests
from leader.base.digests import blake2b_digest
from leader.election.wire import registration_digest
from leader.problems.model import Problem
from leader.records.model import SharedRecord


def refuse(*_: object, **__: object) -> None:
    """Fail like a hash function that FIPS mode has disabled."""
    raise ValueError("not available in FIPS mode")


@pytest.fixture(params=["available", "import fails", "call fails"])
def builtin_blake2(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Run a test with the built-in module, and with each way in which FIPS mode disables it."""
    if request.param != "available":
        refusing = SimpleNamespace(blake2b=refuse)
        monkeypatch.setitem(sys.modules, "_blake2", refusing if request.param == "call fails" else None)
    digests._select_implementation.cache_clear()
    registration_digest.cache_clear()
    yield
    digests._select_implementation.cache_clear()


@pytest.mark.usefixtures("builtin_blake2")
def test_stored_and_shared_digests_keep_their_released_values() -> None:
    """Older nodes compute the same values, and stored records contain them."""
    assert registration_digest('{"node":"web1"}') == "cfab04e496f2"
    assert alert_key(Problem("failed", "", job="backup")) == "5c57b1fe84552e84b318d746"
    assert AlertCommandRunner("mail root", {}).name == "b0e53e"
    assert SharedRecord.create("jobs/backup", 1, "{}", pinned=False).stamp == "000000000000000124136639850"
    # The size of the line fingerprints and of the `is-leader` checkpoints.
    assert blake2b_digest(b"leader", 8).hex() == "94bf52147032528f"


@pytest.mark.usefixtures("builtin_blake2")
@pytest.mark.parametrize("length", [0, 1, 127, 128, 129, 255, 256, 257, 1000])
def test_digest_equals_hashlib_around_block_boundaries(length: int) -> None:
    """The last block is padded and flagged, even if it is full or empty."""
    data = Random(length).randbytes(length)
    for size in (1, 3, 4, 6, 8, 12, 64):
        assert blake2b_digest(data, size) == hashlib.blake2b(data, digest_size=size).digest()


def test_product_calls_no_hash_that_fips_mode_restricts() -> None:
    """MD5 and SHA-1 need `usedforsecurity=False`, and BLAKE2 must go through `blake2b_digest`."""
    helper = Path(digests.__file__)
    sources = {file: file.read_text() for file in helper.parents[1].rglob("*.py") if file != helper}
    calls = [
        ast.unparse(node)
        for source in sources.values()
        if "hashlib" in source
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Call)
        and ast.unparse(node.func).removeprefix("hashlib.") in {"md5", "sha1", "blake2b", "blake2s"}
    ]
    assert [call for call in calls if "blake2" in call or "usedforsecurity=False" not in call] == []
