"""Static checks of the shell scripts that the packages contain."""

import pytest

from tests.e2e.installed import PROJECT, run


@pytest.mark.needs("shellcheck")
def test_shellcheck_passes() -> None:
    """For the launchers, the package scripts and their shared functions."""
    files = [path for path in (PROJECT / "packaging").rglob("*") if path.is_file()]
    scripts = [str(path) for path in files if path.read_bytes().startswith(b"#!/bin/sh")]
    run(["shellcheck", "--external-sources", "--check-sourced", "--source-path=SCRIPTDIR", *scripts])
