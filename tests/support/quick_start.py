"""The commands of the README's quick start, in the order of its steps, and those for `leader-once`."""

import re

from tests.support.pages import README, blocks

(
    INSTALL_PACKAGE,
    SET_UP,
    JOIN,
    GUARD_WITH_IS_LEADER,
    CHECK,
    _ALERT_STEP,
    INSTALL_WITH_PIP,
    DAILY_USE,
) = blocks("sh", "Quick start")
GUARD_WITH_ONCE, PERMIT = blocks("sh", "When to use leader-once")
(SET_UP_WITH_URLS,) = re.findall(r"give their URLs: `(.*?)`", README.read_text())
(PRINT_TOKEN,) = re.findall(r"`([^`]*)` prints a secret token", README.read_text())
(TOP,) = re.findall(r"`([^`]*)` soon shows `report` as done", README.read_text())
*_ALERT_SETTING, TEST_ALERT = _ALERT_STEP.splitlines(keepends=True)
ALERTS = "".join(_ALERT_SETTING)
EXAMPLE_SERVER, LOCAL_SERVER = "ntfys://ntfy.example.org/", "ntfy://127.0.0.1:8099/"
assert EXAMPLE_SERVER in ALERTS
LOCAL_ALERTS = ALERTS.replace(EXAMPLE_SERVER, LOCAL_SERVER)
