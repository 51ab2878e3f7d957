"""Fixtures for the tests of crontabs."""

from tests.unit.jobs.crontab.crontab_tree import tree  # noqa: F401 - a fixture
