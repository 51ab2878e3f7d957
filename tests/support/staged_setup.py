"""Loading the files of `leader setup` without root."""

from collections.abc import Iterator
from contextlib import contextmanager
from tempfile import TemporaryDirectory
from types import SimpleNamespace

import pytest

from leader.admin.setup import files
from leader.config.model import Config


@contextmanager
def staged_config(setup_files: files.SetupFiles) -> Iterator[Config]:
    """Stage the files as `leader setup` does, but not in /run, to which only root may write."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(files, "tempfile", SimpleNamespace(TemporaryDirectory=lambda **_: TemporaryDirectory()))
        with files.staged_config(setup_files) as config:
            yield config
