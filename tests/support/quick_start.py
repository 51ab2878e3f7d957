"""The commands of the README's quick start, in the order of its steps."""

import re

from tests.support.pages import README, blocks

(
    INSTALL_PACKAGE,
    INSTALL_WITH_PIP,
    SET_UP_WITH_URLS,
    SET_UP,
    JOIN,
    GUARD_WITH_IS_LEADER,
    CHECK,
    _ALERT_STEP,
    PERMIT,
    GUARD_WITH_ONCE,
) = blocks("sh", "Quick start")
(PRINT_TOKEN,) = re.findall(r"`(.*)` prints a secret token", README.read_text())
(TOP,) = re.findall(r"`([^`]*)` soon shows `report` as done", README.read_text())
*_ALERT_SETTING, TEST_ALERT = _ALERT_STEP.splitlines(keepends=True)
ALERTS = "".join(_ALERT_SETTING)
EXAMPLE_SERVER, LOCAL_SERVER = "ntfys://ntfy.example.org/", "ntfy://127.0.0.1:8099/"
assert EXAMPLE_SERVER in ALERTS
LOCAL_ALERTS = ALERTS.replace(EXAMPLE_SERVER, LOCAL_SERVER)
