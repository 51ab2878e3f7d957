"""Numbers and booleans that were written as strings."""

from collections.abc import Callable

import pytest

from leader.config.rules import flag, integer, positive


@pytest.mark.parametrize(("parse", "value"), [(positive, "2.5"), (integer(0, 9), "5"), (flag, "true")])
def test_quoted_number_or_boolean_error_says_to_remove_quotes(
    parse: Callable[[object], object], value: str
) -> None:
    """Otherwise the value seems to meet the rule that the message states."""
    with pytest.raises(ValueError, match="without quotes"):
        parse(value)
