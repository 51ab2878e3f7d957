"""Settings shared by the tests that run `--seeds` seeds."""

SEEDS_TIMEOUT_S = 1800
"""Longer than a whole test run: at their low priority, many seeds may finish only after all other tests."""
ENOUGH_SEEDS = 100
"""Minimum `--seeds` at which each test covers all its required events."""
