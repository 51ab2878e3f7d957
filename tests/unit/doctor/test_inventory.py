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


@pytest.mark.parametrize(("is_claiming", "codes"), [(True, []), (False, ["crontab-user-unprotected"])])
def test_personal_line_needs_a_permitted_user_only_if_it_does_not_claim(is_claiming, codes) -> None:
    """A line that claims is protected without [jobs] users."""
    line = {"guard": "is-leader", "user": "app", "file": "/var/spool/cron/app", "number": 1}
    line |= {"may_claim": False, "is_claiming": is_claiming}
    inventory = {"lines": [line], "scan_errors": [], "findings": []}
    document = {"inventories": {"d": inventory}, "nodes": [{"name": "a", "inventory": "d"}]}
    assert [finding.code for finding in check_inventories(document)] == codes
