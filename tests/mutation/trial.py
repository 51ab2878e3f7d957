"""Plants one bug, and runs tests until one of them notices it."""

from collections.abc import Iterator, Sequence
from itertools import accumulate

from tests.mutation.bytecode import replace_bytecode, restore_bytecode
from tests.mutation.checkout import Checkout, Failure
from tests.mutation.mutants import Mutant
from tests.mutation.reach import MeasuredTest

BATCH_ENDS_S = (1, 10)
"""The first tests catch most bugs. Each batch is a run of pytest, which must first import all its files."""
START_TIMEOUT_S, MAX_SLOWDOWN = 30, 3


def within(tests: Sequence[MeasuredTest], max_s: float) -> list[MeasuredTest]:
    """Return the first tests, up to the one with which they take `max_s`."""
    starts_s = accumulate((test.seconds for test in tests), initial=0)
    return [test for test, start_s in zip(tests, starts_s, strict=False) if start_s < max_s]


def find_failure(checkout: Checkout, mutant: Mutant, tests: Sequence[MeasuredTest]) -> Failure | None:
    """Return a failure that the bug causes, or None if the bug survives.

    The test must fail with the bug, pass without it, and fail in the same way with it again. Otherwise a
    test that fails once, as during a stall of the machine, would seem to have caught the bug.
    """
    for batch in _batches(tests):
        while batch and (failure := _first_failure_with(mutant, checkout, batch)):
            end = [test.id for test in batch].index(failure.test) + 1
            tried, batch[:] = batch[:end], batch[end:]
            if (
                not _first_failure(checkout, tried)
                and _first_failure_with(mutant, checkout, tried) == failure
            ):
                return failure
    return None


def _batches(tests: Sequence[MeasuredTest]) -> Iterator[list[MeasuredTest]]:
    ends = [len(within(tests, end_s)) for end_s in BATCH_ENDS_S]
    for start, end in zip([0, *ends], [*ends, len(tests)], strict=True):
        yield list(tests[start:end])


def _first_failure_with(mutant: Mutant, checkout: Checkout, tests: Sequence[MeasuredTest]) -> Failure | None:
    path = checkout.path / mutant.path
    replace_bytecode(path, mutant.apply(path.read_text()))
    failure = _first_failure(checkout, tests)
    restore_bytecode(path)
    return failure


def _first_failure(checkout: Checkout, tests: Sequence[MeasuredTest]) -> Failure | None:
    timeout_s = START_TIMEOUT_S + MAX_SLOWDOWN * sum(test.seconds for test in tests)
    return checkout.first_failure([test.id for test in tests], timeout_s)
