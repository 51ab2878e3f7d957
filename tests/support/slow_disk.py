"""A background write that is still in progress when the agent stops."""

import threading
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from leader.base import files
from tests.support.polling import WAIT_TIMEOUT_S


class BlockedReplace:
    """Stands for `files.replace`. The first call waits until `released` is set."""

    def __init__(self) -> None:
        self.started, self.released, self.finished = (threading.Event() for _ in range(3))

    def __call__(self, path: Path, text: str | Iterable[str], **options: Any) -> None:
        """Replace the file's content."""
        is_first = not self.started.is_set()
        if is_first:
            self.started.set()
            self.released.wait(WAIT_TIMEOUT_S)
        files.replace(path, text, **options)
        if is_first:
            self.finished.set()
