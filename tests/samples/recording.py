"""Helpers for the scenarios that record samples: run released commands, and read what the agents stored."""

import json
import shutil
import sqlite3
from collections.abc import Callable, Iterable
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import redis

from tests.samples.stored import BOOT_ID
from tests.support.agents import CLUSTER, Node
from tests.support.job_api import request

HASHES = (
    "records",
    "record-stamps",
    "inventories",
    "inventory-index",
    "nodes",
    "about",
    "jobs",
    "data-epoch",
)


def run(node: Node, expected_code: int, *arguments: str) -> None:
    """Run a released command and check its exit code."""
    result = node.run(*arguments)
    assert result.code == expected_code, (arguments, result)


def record_file(node: Node) -> str:
    """Return the text of a node's file of shared records."""
    return (node.state / f"records-{CLUSTER}.log").read_text()


def read_responses(node: Node, paths: Iterable[str]) -> dict[str, Any]:
    """Return the agent's responses, by request path."""
    responses = {}
    for path in paths:
        status, responses[path] = request(node, path)
        assert status == 200, (path, responses[path])
    return responses


def read_cron_files(node: Node) -> dict[str, str]:
    """Return the runtime directory's files about cron, without this machine's boot id."""
    files = {f"runtime/{file.name}": file.read_text() for file in node.directory.glob("cron-*.json")}
    return {name: text.replace(json.loads(text)["boot"], BOOT_ID) for name, text in files.items()}


def dump_database(path: Path) -> str:
    """Return an SQLite file as SQL. It is read from a copy, because the agent keeps it locked."""
    with TemporaryDirectory() as directory:
        for file in path.parent.glob(f"{path.name}*"):
            shutil.copy(file, directory)
        with closing(sqlite3.connect(Path(directory, path.name))) as db:
            (version,) = db.execute("PRAGMA user_version").fetchone()
            pragmas = [f"PRAGMA user_version = {version};"]
            (deletions_checksum,) = db.execute("PRAGMA application_id").fetchone()
            if deletions_checksum:
                pragmas.append(f"PRAGMA application_id = {deletions_checksum};")
            return "\n".join((*pragmas, *db.iterdump(), ""))


def read_consistent_files(
    node: Node, server: redis.Redis, read_api: Callable[[], dict[str, Any]]
) -> dict[str, str] | None:
    """Return the sample files, or None unless the disk, the server and the API show the same records."""
    before = record_file(node)
    responses = read_api()
    hashes = {name: values for name in HASHES if (values := server.hgetall(f"leader:{CLUSTER}:{name}"))}
    text_files = (file for file in node.state.iterdir() if file.suffix not in ("", ".db", ".db-wal"))
    state = {f"state/{file.name}": file.read_text() for file in text_files}
    state |= {f"run-log/{file.stem}.sql": dump_database(file) for file in node.state.glob("*.db")}
    stamps = dict(line.split()[:2] for line in before.splitlines())
    if stamps != hashes["record-stamps"] or record_file(node) != before:
        return None
    return state | {
        "redis.json": json.dumps(hashes, indent=1, sort_keys=True) + "\n",
        "api.json": json.dumps(responses, indent=1) + "\n",
    }
