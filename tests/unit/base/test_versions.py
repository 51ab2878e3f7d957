"""The comparison of the nodes' versions."""

import pytest

from leader import __version__
from leader.base.versions import is_unsupported_version
from tests.e2e.released import PREVIOUS_RELEASE, PREVIOUS_VERSION, VERSIONS


def test_only_releases_before_the_previous_one_are_unsupported() -> None:
    """This fails if a new version is begun without raising `OLDEST_SUPPORTED_RELEASE`."""
    supported = [commit for commit, version in VERSIONS.items() if not is_unsupported_version(version)]
    assert supported == [PREVIOUS_RELEASE]


def test_build_of_an_old_release_is_unsupported() -> None:
    """A package's version ends with its commit's time."""
    assert is_unsupported_version("0.8.0.post20300131235959")


@pytest.mark.parametrize(
    "version", [__version__, f"{PREVIOUS_VERSION}.post2030", "0.80.0", "10.0.0", "", "x"]
)
def test_newer_or_unknown_version_is_supported(version: str) -> None:
    """Versions are compared as numbers. Every release has numbers, so any other text is not an old one."""
    assert not is_unsupported_version(version)
