"""A pattern for Python's own error texts, which users should never see."""

import re

PYTHON_TEXT = re.compile(r"Errno|Connect call|_ssl\.c|\w+Error\b|\('|line \d+ column")
