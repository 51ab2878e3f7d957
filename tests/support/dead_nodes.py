"""The registry entries that replicas leave behind when each start has a new host name."""

import json
from collections.abc import Iterable
from typing import NamedTuple

import redis

from leader.election.wire import registration_digest
from tests.support.node import CLUSTER

NODES_KEY, ABOUT_KEY = f"leader:{CLUSTER}:nodes", f"leader:{CLUSTER}:about"
BATCH_SIZE = 500


class DeadNode(NamedTuple):
    """A node's last registration. `text` is empty if its agent stopped cleanly."""

    name: str
    seen_ms: int
    text: str = ""


def crashed_replica(number: int, seen_ms: int, template: str) -> DeadNode:
    """Return a crashed replica that has led once. `template` is the entry of a real agent."""
    entry = json.loads(template)
    end = {"election": "default", "term": seen_ms, "cause": "unfit", "reason": f"check {number} has failed"}
    entry |= {"incarnation": f"{number:016x}", "started_ms": seen_ms - 60_000, "ended": [end]}
    name = f"billing-scheduler-7d9f8c6b54-{number:05x}"
    return DeadNode(name, seen_ms, json.dumps(entry, separators=(",", ":")))


def registration_of(url: str, node: str) -> str:
    """Return the text that a node has registered on a server."""
    with redis.Redis.from_url(url, decode_responses=True) as client:
        return str(client.hget(ABOUT_KEY, node))


def register(urls: Iterable[str], nodes: list[DeadNode]) -> None:
    """Write these nodes into the registry of each server, as their agents would have."""
    for url in urls:
        with redis.Redis.from_url(url) as client:
            for first in range(0, len(nodes), BATCH_SIZE):
                batch = client.pipeline()
                for name, seen_ms, text in nodes[first : first + BATCH_SIZE]:
                    batch.hset(NODES_KEY, name, f"{seen_ms}:{registration_digest(text) if text else ''}")
                    if text:
                        batch.hset(ABOUT_KEY, name, text)
                batch.execute()
