"""The cluster and the node name under which a state directory was last used, and what a change means.

A *moved* node has its old name, but another cluster name, database or list of servers. No server may be able
to reject it (R10), since it asks different ones. `former_cluster.py` keeps it from leading beside the rest.

A *copy* has its old cluster, but another name. It was started from an image or a backup of its *source*.

A node with another name and another cluster is new, as when an image is promoted from staging to production.
"""

import json
from dataclasses import asdict, replace
from hashlib import sha256
from typing import Any

from leader.base.immutable import immutable
from leader.base.validators import require_int, require_name, require_strings
from leader.config.address import parse_address
from leader.config.model import Config

FILE = "origin.json"


@immutable
class ClusterAddress:
    """Where a cluster holds its elections. The URLs have no login."""

    name: str
    urls: tuple[str, ...]
    lease_ms: int

    @property
    def servers(self) -> frozenset[tuple[str, int, int]]:
        """The host, port and database of each Redis server."""
        return frozenset(parse_address(url).canonical for url in self.urls)

    @property
    def fingerprint(self) -> str:
        """A hash of the name and the servers, which is the same on all nodes of the cluster."""
        return sha256(json.dumps([self.name, sorted(self.servers)]).encode()).hexdigest()[:16]


@immutable
class Origin:
    """The content of the file."""

    node: str
    cluster: ClusterAddress
    former_cluster: ClusterAddress | None = None
    """Set for as long as the node counts as moved."""
    source: str = ""
    """Set for as long as the node counts as a copy."""


def update_origin(saved: Origin | None, config: Config) -> Origin:
    """Return the origin of a node that starts with this configuration."""
    quorum = config.quorum
    cluster = ClusterAddress(config.cluster, tuple(each.url for each in quorum.instances), quorum.lease_ms)
    origin = Origin(config.node.name, cluster)
    if saved is None:
        return origin
    is_same_name = saved.cluster.name == cluster.name
    if saved.node != origin.node:
        return replace(origin, source=saved.node) if is_same_name else origin
    # In a quorum change, the joint quorum keeps the old list from electing a leader of its own.
    previous = {each.canonical for each in quorum.previous.instances} if quorum.previous else None
    has_moved = not (is_same_name and saved.cluster.servers in (cluster.servers, previous))
    former = saved.cluster if has_moved else saved.former_cluster
    return replace(origin, former_cluster=former, source=saved.source)


def encode_origin(origin: Origin) -> str:
    """Return the text of the file."""
    return json.dumps(asdict(origin))


def decode_origin(document: dict[str, Any]) -> Origin:
    """Parse the file's JSON, ignoring unknown keys. Raise KeyError, TypeError or ValueError if invalid."""
    former, source = document["former_cluster"], document["source"]
    return Origin(
        require_name(document["node"]),
        _decode_cluster(document["cluster"]),
        None if former is None else _decode_cluster(former),
        require_name(source) if source else "",
    )


def _decode_cluster(document: dict[str, Any]) -> ClusterAddress:
    urls, lease_ms = tuple(require_strings(document["urls"])), require_int(document["lease_ms"], minimum=1)
    cluster = ClusterAddress(require_name(document["name"]), urls, lease_ms)
    if not cluster.servers:
        raise ValueError("no Redis server")
    return cluster
