"""Plants one bug, and runs tests until one of them notices it."""

from collections.abc import Iterator, Sequence
from itertools import accumulate

from tests.mutation.bytecode import replace_bytecode, restore_bytecode
from tests.mutation.checkout import Checkout
from tests.mutation.mutants import Mutant
from tests.mutation.reach import MeasuredTest

BATCH_ENDS_S = (1, 10)
"""The first tests catch most bugs. Each batch is a run of pytest, which must first import all its files."""
START_TIMEOUT_S, MAX_SLOWDOWN = 30, 3


def within(tests: Sequence[MeasuredTest], max_s: float) -> list[MeasuredTest]:
    """Return the first tests, up to the one with which they take `max_s`."""
    starts_s = accumulate((test.seconds for test in tests), initial=0)
    return [test for test, start_s in zip(tests, starts_s, strict=False) if start_s < max_s]


def find_failing_test(checkout: Checkout, mutant: Mutant, tests: Sequence[MeasuredTest]) -> str | None:
    """Return a test that fails with the bug and passes without it, or None if the bug survives."""
    path = checkout.path / mutant.path
    for batch in _batches(tests):
        while batch:
            replace_bytecode(path, mutant.apply(path.read_text()))
            failed = _first_failure(checkout, batch)
            restore_bytecode(path)
            if failed is None:
                break
            index = [test.id for test in batch].index(failed)
            if _first_failure(checkout, batch[: index + 1]) is None:
                return failed
            del batch[: index + 1]  # these prove nothing
    return None


def _batches(tests: Sequence[MeasuredTest]) -> Iterator[list[MeasuredTest]]:
    ends = [len(within(tests, end_s)) for end_s in BATCH_ENDS_S]
    for start, end in zip([0, *ends], [*ends, len(tests)], strict=True):
        yield list(tests[start:end])


def _first_failure(checkout: Checkout, tests: Sequence[MeasuredTest]) -> str | None:
    timeout_s = START_TIMEOUT_S + MAX_SLOWDOWN * sum(test.seconds for test in tests)
    return checkout.first_failure([test.id for test in tests], timeout_s)
