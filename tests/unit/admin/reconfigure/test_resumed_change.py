"""The stage at which an interrupted quorum change resumes."""

from types import SimpleNamespace

import pytest

from leader.admin.reconfigure import change
from leader.admin.reconfigure.plan import make_plan
from leader.errors import Refused
from tests.unit.admin.reconfigure.config_files import config_file


@pytest.mark.parametrize(
    ("generations", "needed"),
    [({"a": 2, "b": 2}, "old"), ({"a": 3, "b": 2}, "new"), ({"a": 3, "b": 1}, "old")],
)
def test_old_servers_are_needed_until_the_last_step_has_safely_begun(monkeypatch, generations, needed):
    """A node that has skipped the joint step could elect a second leader on the old servers."""
    plan = make_plan(config_file('[quorum]\ninstances = ["redis://old"]'), ["redis://new"], None)
    problems = {server.name: f"{server.host} is down" for server in plan.joint.config.quorum.all_instances}
    report = {"cluster": "prod", "node": "a", "configuration": None, "problems": problems}
    machine = SimpleNamespace(is_configured=lambda: True, inspect=lambda *_: report)
    progress = SimpleNamespace(announce=print, show_wait=print)
    monkeypatch.setattr(change, "read_cluster_state", lambda _: SimpleNamespace(generations=generations))
    with pytest.raises(Refused, match=f"{needed} is down"):
        change.QuorumChangeExecutor(plan, [machine], progress).run(forget=())
