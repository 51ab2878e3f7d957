"""What the kernel of this machine can do."""

import platform
import re

import pytest

HAS_EXIT_CODES = tuple(map(int, re.findall(r"\d+", platform.release())[:2])) >= (6, 15)
"""Whether an agent learns the exit code of an `is-leader` line."""
PLAIN_SUCCESS = "done" if HAS_EXIT_CODES else "ended"
needs_exit_codes = pytest.mark.skipif(not HAS_EXIT_CODES, reason="needs Linux 6.15")
