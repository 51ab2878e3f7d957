"""The validators of untrusted values."""

import pytest

from leader.base.validators import MAX_EXACT_INTEGER, require_int


def test_require_int_accepts_both_limits() -> None:
    """The range is inclusive, and by default has the integers that Lua handles exactly."""
    assert [require_int(value, -3, 5) for value in (-3, 5)] == [-3, 5]
    assert [require_int(value) for value in (0, MAX_EXACT_INTEGER)] == [0, MAX_EXACT_INTEGER]


@pytest.mark.parametrize("value", [-1, MAX_EXACT_INTEGER + 1, True, 1.0, "1", None])
def test_require_int_rejects_other_types_and_values_out_of_range(value: object) -> None:
    """A boolean is an `int` to Python, but would be written back as `true`."""
    with pytest.raises(ValueError, match="invalid"):
        require_int(value)
