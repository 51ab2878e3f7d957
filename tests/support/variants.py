"""Parameters of slow tests, of which `.ci/release` runs a few and `make soak` the rest."""

from collections.abc import Iterable

import pytest

VARIANT = [pytest.mark.slow, pytest.mark.variant]
"""The marks of a case that only `make soak` runs."""


def variants(values: Iterable[object]) -> list:
    """Return these values as parameters that only `make soak` runs."""
    return [pytest.param(value, marks=VARIANT) for value in values]
