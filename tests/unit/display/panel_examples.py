"""A cluster of three nodes for the tests of panels, its variations, and screen lines as plain text."""

from dataclasses import replace

from leader.base.snapshot import (
    LeadershipPeriodView,
)
from tests.unit.display.examples import (
    CLUSTER,
    DEAD,
    DEFAULT,
    LED,
    TERM,
    default_candidate,
    instance,
    vote,
)
from tests.unit.display.job_examples import JOBS

THREE = replace(
    CLUSTER,
    majority=2,
    elections=(replace(DEFAULT, votes=tuple(map(vote, "abc"))),),
    instances=tuple(map(instance, "abc")),
    nodes=tuple(default_candidate(f"web-{number}") for number in (1, 2, 3)),
)
"""Three nodes and three servers. This node, web-2, follows web-1."""
LEADING = replace(THREE, elections=(replace(LED, votes=LED.votes[:3]),))
SERVER_DOWN = replace(
    THREE,
    tolerates=0,
    elections=(replace(DEFAULT, votes=(vote("a"), vote("b"), vote("c", "unknown", ""))),),
    instances=(instance("a"), instance("b"), instance("c", DEAD.format("c"))),
)
PLAIN_JOB = JOBS.jobs[2]
EVENT = {"event": "leader-changed", "at": "2026-11-25T07:52:10Z"}


def leadership(node: str, began: str, ended: str = "", cause: str = "", gap_ms=None) -> LeadershipPeriodView:
    """Build a leadership from times of today. It is 07:52:10."""
    times = (time and f"2026-11-25T{time}Z" for time in (began, ended))
    return LeadershipPeriodView("default", TERM, node, *times, 130_000, cause, "the agent's reason", gap_ms)


HISTORY = (
    leadership("web-1", "07:50:00"),
    leadership("web-3", "07:45:00", "07:49:00", "quorum-lost", 60_000),
    leadership("web-2", "07:42:10", "07:45:00", "handed-over", 20),
)


def text_of(lines) -> str:
    """Join screen lines without their styles."""
    return "\n".join("".join(cell.text for cell in line) for line in lines)


def words_of(lines) -> list[str]:
    """Return each line without its padding."""
    return [" ".join(line.split()) for line in text_of(lines).splitlines()]


(ELECTION,) = THREE.elections


def with_nodes(*changes):
    """Return a cluster with one node for each dictionary of changes."""
    nodes = (replace(default_candidate(f"web-{n}"), **each) for n, each in enumerate(changes, 1))
    return replace(THREE, nodes=tuple(nodes))


WITHOUT_MAJORITY = replace(THREE, tolerates=-1, nodes=())


def with_silent_node(seconds: int):
    """Return the cluster in which web-3 was last seen this long ago."""
    return replace(THREE, nodes=(*THREE.nodes[:2], replace(THREE.nodes[2], seen_ms_ago=1000 * seconds)))


def with_server(**changes):
    """Return the cluster in which server c has changed."""
    return replace(THREE, instances=(*THREE.instances[:2], replace(THREE.instances[2], **changes)))
