"""A count of file descriptors that shows leaks, but not reconnects."""

from contextlib import suppress
from pathlib import Path

INODE_COLUMN = 9


def count_descriptors(pid: int, min_connections: int) -> int:
    """Count a process's descriptors, with at least `min_connections` for its TCP connections.

    A socket that is disconnected but still open counts as another descriptor.
    """
    rows = Path(f"/proc/{pid}/net/tcp").read_text().splitlines()[1:]
    connections = {f"socket:[{row.split()[INODE_COLUMN]}]" for row in rows}
    targets = []
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            targets.append(str(descriptor.readlink()))
    return len(targets) + max(0, min_connections - sum(target in connections for target in targets))
