"""The code blocks of the README's quick start."""

import re

from tests.support.pages import README, blocks

(INSTALL_WITH_PIP, INSTALL_PACKAGE, SET_UP_WITH_URLS, SET_UP, JOIN, GUARD, PERMIT, ALERTS, CHECK) = blocks(
    "sh", "Quick start"
)
(PRINT_TOKEN,) = re.findall(r"`(.*)` prints a secret token", README.read_text())
EXAMPLE_SERVER, LOCAL_SERVER = "ntfys://ntfy.example.org/", "ntfy://127.0.0.1:8099/"
assert EXAMPLE_SERVER in ALERTS
LOCAL_ALERTS = ALERTS.replace(EXAMPLE_SERVER, LOCAL_SERVER)
