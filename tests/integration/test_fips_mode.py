"""A real agent and its commands work in an imitation of FIPS mode."""

from pathlib import Path

import pytest

from tests.integration.long_leases import seeded_quorum
from tests.support.agents import Cluster, Settings, short_directory
from tests.support.job_api import status_of
from tests.support.polling import until

pytestmark = pytest.mark.stage("timing")

FIPS_MODE = """
import hashlib, pathlib, sys

def restrict(real):
    def restricted(data=b"", *, usedforsecurity=True):
        if usedforsecurity:
            raise ValueError("disabled for FIPS")
        return real(data)
    return restricted

for name in ("md5", "sha1", "blake2b", "blake2s"):
    setattr(hashlib, name, restrict(getattr(hashlib, name)))
sys.modules["_blake2"] = None
pathlib.Path(__file__).with_name("loaded").touch()
"""
"""A `sitecustomize` module: only OpenSSL's hashes exist, and they take no digest size."""


def test_node_in_fips_mode_runs_a_job_and_shares_its_history_with_an_ordinary_node(tmp_path: Path) -> None:
    """The ordinary node would reject a record whose checksum differs from its own."""
    (tmp_path / "sitecustomize.py").write_text(FIPS_MODE)
    with (
        seeded_quorum() as quorum,
        short_directory() as directory,
        Cluster(directory, Settings(quorum.urls, "10s"), "", quorum) as cluster,
    ):
        restricted = cluster.add("a")
        restricted.environment["PYTHONPATH"] = str(tmp_path)
        restricted.start()
        assert (tmp_path / "loaded").exists()
        cluster.wait_for_leader()
        result = restricted.run("once", "--wait", "20s", "backup", "--", "echo", "done")
        assert (result.code, result.output) == (0, "done\n"), result
        assert "backup" in restricted.run("jobs").output

        ordinary = cluster.add("b")
        ordinary.start()
        saved = ordinary.state / "records-test.log"
        until(lambda: saved.exists() and "history/backup:" in saved.read_text(), "b saves the history")
        assert status_of(ordinary, "backup")
