"""The doctor's findings about the inventories that the nodes have published."""

import pytest

from leader.doctor.inventory import check_inventories
from leader.model.inventory import LOCALTIME, NOT_RELOADED


@pytest.mark.parametrize(("path", "outdated"), [(LOCALTIME, "time zone"), ("/etc/cron.d/jobs", "lines")])
def test_overlooked_change_says_whether_time_zone_or_lines_are_outdated(path: str, outdated: str) -> None:
    """An old time zone moves every job, while old lines affect only one file."""
    inventory = {"lines": [], "scan_errors": [], "findings": [{"code": NOT_RELOADED, "file": path}]}
    document = {"inventories": {"d": inventory}, "nodes": [{"name": "a", "inventory": "d"}]}
    (finding,) = check_inventories(document)
    assert finding.code == NOT_RELOADED
    assert f"the earlier {outdated}" in finding.why
