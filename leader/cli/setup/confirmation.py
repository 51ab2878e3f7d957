"""The question that `leader setup URL` asks before it joins nodes that already use those servers."""

import os
import sys

from leader.admin.setup.servers import live_nodes
from leader.base.plurals import list_names
from leader.config.model import Config
from leader.errors import Refused


def confirm_join(config: Config, *, is_named: bool) -> None:
    """Name the running nodes of the cluster in `config`, if it has any, and ask whether to join them.

    Two teams that share a Redis server both get the default cluster name, and then only one team's jobs run.
    There is no question if the user has named the cluster (`is_named`), or in a script.

    Raises:
        Refused: the user did not answer yes.
    """
    nodes = live_nodes(config)
    if not nodes:
        return
    print(f"This machine will join cluster {config.cluster}, which already runs on {list_names(nodes)}.")
    if is_named or not os.isatty(0):
        return
    sys.stdout.flush()
    question = f"Only one node runs the jobs of {config.cluster}. Join that cluster? [y/N] "
    print(question, end="", file=sys.stderr, flush=True)
    if sys.stdin.buffer.readline().strip().lower() not in {b"y", b"yes"}:
        raise Refused(
            "nothing was changed: for a separate cluster, repeat this command with a new name after --cluster"
        )
