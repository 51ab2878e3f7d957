"""`run_while_leader(lock_file=…)` admits one caller of the leading node at a time."""

from pathlib import Path

import pytest

from leader.api.async_client import AsyncClient
from leader.api.client import Client
from leader.errors import UsageError
from tests.support.polling import WAIT_TIMEOUT_S, until
from tests.unit.api.applications import application
from tests.unit.api.fakes import serving, thread
from tests.unit.api.forking_programs import CHILD_STAYS, program
from tests.unit.api.lease_clock import long_lease_source


def test_second_caller_is_locked_out_until_block_ends(path: Path, tmp_path: Path) -> None:
    """It registers no guard meanwhile. Another lock file is independent."""
    client, lock_file = Client(path), tmp_path / "work.lock"
    with thread(path, long_lease_source()) as served:
        with pytest.raises(ZeroDivisionError), client.run_while_leader(lock_file=lock_file):
            with pytest.raises(TimeoutError, match=r"leads default, but another caller holds .*work\.lock"):
                client.run_while_leader(timeout=0, lock_file=lock_file).__enter__()
            assert served.guards() == 1
            with client.run_while_leader(timeout=0, lock_file=tmp_path / "other.lock"):
                raise ZeroDivisionError
        with client.run_while_leader(timeout=0, lock_file=lock_file) as lead:
            assert lead.term == served.source.term
    assert lock_file.stat().st_mode & 0o077 == 0


async def test_second_task_is_locked_out_until_block_ends(path: Path, tmp_path: Path) -> None:
    """The asyncio client uses the same lock."""
    client, lock_file = AsyncClient(path), tmp_path / "work.lock"
    async with serving(path, long_lease_source()) as source:
        async with client.run_while_leader(lock_file=lock_file):
            with pytest.raises(TimeoutError, match="another caller holds"):
                await client.run_while_leader(timeout=0, lock_file=lock_file).__aenter__()
        async with client.run_while_leader(timeout=0, lock_file=lock_file) as lead:
            assert lead.term == source.term


def test_unusable_lock_file_is_reported_on_follower(path: Path, tmp_path: Path) -> None:
    """The mistake must not stay hidden until a failover."""
    with thread(path, long_lease_source(leads=False)):
        with pytest.raises(UsageError, match=r"cannot use the lock file .*missing/work\.lock \(No such file"):
            Client(path).run_while_leader(timeout=0, lock_file=tmp_path / "missing/work.lock").__enter__()


def test_lock_is_released_when_holder_dies_despite_forked_child(path: Path, tmp_path: Path) -> None:
    """The child neither releases the lock by giving up its copy, nor keeps it afterwards."""
    client, lock_file = Client(path), str(tmp_path / "work.lock")
    code = program("threads", f"run_while_leader(lock_file={lock_file!r})", CHILD_STAYS)
    with thread(path, long_lease_source()) as served, application(path, code) as app:
        until(served.guards, "the application is in its block")
        app.proceed()
        assert app.read_line() == "child is running"
        with pytest.raises(TimeoutError, match="another caller holds"):
            client.run_while_leader(timeout=0, lock_file=lock_file).__enter__()
        app.process.kill()
        with client.run_while_leader(timeout=WAIT_TIMEOUT_S, lock_file=lock_file) as lead:
            assert lead.term == served.source.term
