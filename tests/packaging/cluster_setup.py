"""Create a cluster on test machines with `leader setup`."""

from tests.packaging.bare import ADDRESSES, PACKAGE, join, token_of
from tests.packaging.machine import SHARED, Machine

INSTALL = f"apt-get install -q -y {SHARED}/{PACKAGE}"


def leader_of(nodes: list[Machine]) -> Machine | None:
    """Return the leading node, if any."""
    return next((node for node in nodes if node.succeeds("leader is-leader")), None)


def set_up(nodes: list[Machine], servers: int) -> str:
    """Install on all nodes, create the cluster on the first, join the others, and return the token."""
    for node in nodes:
        node.do(INSTALL)
    nodes[0].do(f"leader setup {' '.join(ADDRESSES[:servers])}")
    token = token_of(nodes[0])
    for node in nodes[1:]:
        join(node, token)
    return token
