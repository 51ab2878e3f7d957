"""The fencing examples on real servers: a stale leader cannot write."""

import importlib.util
import json
import os
import random
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from types import ModuleType
from urllib.parse import urlsplit

import pytest

from tests.support.agents import PROJECT, Node, ProcessResult, Settings, quorum_of, short_directory, term_of
from tests.support.fences import environment
from tests.support.lone import standalone_node
from tests.support.object_store import ObjectStore, object_store
from tests.support.polling import until
from tests.support.postgres import postgres
from tests.support.processes import run
from tests.support.redis_servers import RedisServers

pytestmark = [
    pytest.mark.stage("timing"),
    pytest.mark.xdist_group("fencing"),
    pytest.mark.needs("initdb", "postgres", "psql", "redis-cli", "setpriv"),
]
EXAMPLES = PROJECT / "examples" / "fencing"
KINDS = ["postgres", "redis", "s3", "file"]


@dataclass(frozen=True)
class Target:
    """The resource that an example writes, with the script, its environment and a way to read the value."""

    script: Path
    name: str
    environment: dict[str, str]
    value: Callable[[], str]

    def write(self, term: int | None, value: str) -> ProcessResult:
        """Run the example."""
        return run([str(self.script), self.name, value], environment(term) | self.environment)


Make = Callable[[str], Target]


class Servers:
    """The servers that the examples write to, each started on first use."""

    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack
        self._makers: dict[str, Make] = {}
        self.directory = stack.enter_context(short_directory())
        program = self.directory / "leader"
        program.write_text(f'#!/bin/sh\nexec {sys.executable} -m leader "$@"\n')
        program.chmod(0o755)

    def target(self, kind: str, name: str) -> Target:
        """Return a target, which is empty if its name is new."""
        if kind not in self._makers:
            self._makers[kind] = getattr(self, f"_{kind}")()
        return self._makers[kind](name)

    def _postgres(self) -> Make:
        server = self._stack.enter_context(postgres())
        server.ask("-f", str(EXAMPLES / "postgres-table.sql"))

        def make(name: str) -> Target:
            server.ask("-c", f"INSERT INTO report VALUES ('{name}', '', 0)")  # noqa: S608 - names of tests
            value = f"SELECT value FROM report WHERE name = '{name}'"  # noqa: S608 - names of tests
            return Target(EXAMPLES / "postgres.sh", name, server.environment, lambda: server.ask("-c", value))

        return make

    def _redis(self) -> Make:
        server: RedisServers = self._stack.enter_context(quorum_of(1, transport="tcp"))

        def make(name: str) -> Target:
            def value() -> str:
                return server.execute(0, "HGET", name, "value").decode().split("\r\n")[1]

            return Target(EXAMPLES / "redis.sh", name, {"REDIS_URL": server.urls[0]}, value)

        return make

    def _s3(self) -> Make:
        store = self._stack.enter_context(object_store())
        return lambda name: s3_target(store, name)

    def _file(self) -> Make:
        path = f"{self.directory}:{os.environ['PATH']}"

        def make(name: str) -> Target:
            file = self.directory / name
            return Target(EXAMPLES / "file.sh", str(file), {"PATH": path}, lambda: file.read_text().strip())

        return make


def s3_target(store: ObjectStore, name: str) -> Target:
    """Return a target for an object in this store."""

    def value() -> str:
        return str(json.loads(store.content[f"/bucket/{name}"])["value"])

    python = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    return Target(EXAMPLES / "s3.py", f"{store.url}/bucket/{name}", {"PATH": python}, value)


@pytest.fixture(scope="module")
def servers() -> Iterator[Servers]:
    """Return the servers that this file's tests share."""
    with ExitStack() as stack:
        yield Servers(stack)


@pytest.mark.parametrize("kind", KINDS)
def test_write_is_rejected_after_higher_term_has_written(servers: Servers, kind: str) -> None:
    """A term can write repeatedly until then. The rejection exits with 1 and names both terms."""
    target = servers.target(kind, "sequence")
    for term, value in ((41, "first"), (41, 'it\'s "again" $1'), (9_007_199_254_740_000, "later")):
        assert target.write(term, value) == ProcessResult(0, "")
        assert target.value() == value
    done = target.write(9_007_199_254_739_999, "stale")
    assert (done.code, done.output) == (1, "")
    assert done.stderr.count("\n") == 1
    assert "9007199254740000" in done.stderr
    assert "9007199254739999" in done.stderr
    assert target.value() == "later"


@pytest.mark.parametrize("kind", KINDS)
def test_write_without_term_is_rejected(servers: Servers, kind: str) -> None:
    """The error tells the user to use `leader run`."""
    target = servers.target(kind, "no-term")
    assert target.write(1, "there").code == 0
    done = target.write(None, "unfenced")
    assert done.code != 0
    assert "LEADER_TERM" in done.stderr
    assert "leader run" in done.stderr
    assert target.value() == "there"


@pytest.mark.timeout(180)
@pytest.mark.parametrize("kind", KINDS)
def test_concurrent_writers_leave_value_of_highest_term(servers: Servers, kind: str) -> None:
    """In any order, the highest term is never rejected."""
    target = servers.target(kind, "race")
    terms = random.Random(kind).sample(range(1, 1000), 12)
    with ThreadPoolExecutor(6) as pool:
        done = list(pool.map(lambda term: target.write(term, f"by {term}"), terms))
    assert target.value() == f"by {max(terms)}"
    assert {end.code for end in done} <= {0, 1}
    assert done[terms.index(max(terms))].code == 0
    assert all(str(term) in end.stderr for term, end in zip(terms, done, strict=True) if end.code)


@pytest.mark.parametrize("value", ["the same", "another"])
def test_s3_write_is_rejected_if_higher_term_writes_after_read(value: str) -> None:
    """The higher term writes between the read and the write, with the same or another value."""
    with object_store() as store:
        target = s3_target(store, "object")
        assert target.write(5, "the same").code == 0
        store.before_a_put = lambda: _assert_written(target.write(7, value))
        done = target.write(6, "the same")
        assert (done.code, target.value()) == (1, value)
        assert "was written by term 7, and ours is 6" in done.stderr


def test_s3_write_rereads_object_created_or_deleted_concurrently() -> None:
    """Of two creators, the higher term wins. A deleted object is created again."""
    with object_store() as store:
        target = s3_target(store, "object")
        store.before_a_put = lambda: _assert_written(target.write(7, "seven"))
        assert target.write(6, "six").code == 1
        assert target.value() == "seven"
        store.before_a_put = store.content.clear
        assert target.write(8, "eight").code == 0
        assert target.value() == "eight"


def _assert_written(done: ProcessResult) -> None:
    assert done.code == 0, done


def test_s3_outage_or_foreign_object_gives_one_line_error() -> None:
    """Nothing is overwritten, and there is no traceback."""
    with object_store() as store:
        target = s3_target(store, "object")
        store.content["/bucket/object"] = b"precious"
        done = target.write(6, "six")
    assert done.code == target.write(6, "six").code == 1
    assert store.content["/bucket/object"] == b"precious"
    for end in (done, target.write(6, "six")):
        assert end.stderr.startswith("s3.py: the object could not be written: ")
        assert end.stderr.count("\n") == 1


def test_s3_error_names_missing_list_bucket_permission() -> None:
    """Without it, S3 responds with 403 for an object that does not exist yet."""
    with object_store() as store:
        store.may_list = False
        done = s3_target(store, "object").write(6, "six")
    assert done.code == 1
    assert "status 403; the key needs s3:GetObject, and s3:ListBucket of the bucket" in done.stderr


def import_example(name: str) -> ModuleType:
    """Import an example as a module."""
    spec = importlib.util.spec_from_file_location(name, EXAMPLES / f"{name}.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def test_s3_request_signature_matches_documented_example(monkeypatch: pytest.MonkeyPatch) -> None:
    """The expected signature is published by AWS."""
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "AKIAIOSFODNN7EXAMPLE")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY")
    now = time.strptime("2013-05-24", "%Y-%m-%d")
    url = urlsplit("https://examplebucket.s3.amazonaws.com/test.txt")
    headers = import_example("s3").signed(url, "GET", {"Range": "bytes=0-9"}, b"", now)
    expected = "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41"
    assert headers["Authorization"].endswith(f"Signature={expected}")


@pytest.fixture(scope="module")
def leader() -> Iterator[Node]:
    """Run a node that leads."""
    with quorum_of(3) as quorum, standalone_node(Settings(quorum.urls, lease="10s")) as node:
        node.start()
        until(node.leads, "the node leads")
        yield node


@pytest.mark.parametrize("kind", KINDS)
def test_example_under_leader_run_writes_with_current_term(servers: Servers, leader: Node, kind: str) -> None:
    """The README describes this use. The previous term is rejected afterwards."""
    target = servers.target(kind, "run")
    leader.environment = dict(target.environment)
    done = leader.run("run", "--", str(target.script), target.name, "led")
    assert (done.code, done.stderr) == (0, "")
    assert target.value() == "led"
    assert target.write(term_of(leader) - 1, "stale").code == 1
    assert target.write(term_of(leader), "again").code == 0


def test_fence_under_run_passes_exit_code_through_silently(leader: Node, tmp_path: Path) -> None:
    """The process that holds the lock exits with the command, even if that closes its descriptors."""
    script = f"import os; os.closerange(3, 1000); open({str(tmp_path / 'ran')!r}, 'w').close(); os._exit(7)"
    words = ["fence", str(tmp_path / "term"), "--", sys.executable, "-c", script]
    done = leader.run("run", "--", sys.executable, "-m", "leader", *words)
    assert done == ProcessResult(7, "")
    assert (tmp_path / "ran").exists()
    assert (tmp_path / "term").read_text() == f"{term_of(leader)}\n"
