"""A deploy has reached only one node. The doctor says so at once, and the alert after ten minutes."""

import json

import pytest

from tests.virtual.agent_views import TWO_NODES
from tests.virtual.alerting import RARE, problem_kinds

DIFFER = "the crontabs differ between (web1) and (web2) for extra"
EXTRA = RARE.replace("rare", "extra")


def drift_findings(machine) -> list[tuple[str, str]]:
    """Return the severity and the text of the doctor's findings about drift."""
    findings = json.loads(machine.run("leader doctor --json").output)["findings"]
    return [(each["severity"], each["what"]) for each in findings if each["code"] == "safeguard-weakened"]


@pytest.mark.stage("everyday", feature="inventory")
def test_doctor_warns_of_differing_crontabs_while_health_still_waits(cluster):
    """The finding ends as soon as the deploy is complete."""
    cluster.start(RARE, TWO_NODES)
    web1, web2 = cluster.machines
    web2.write_crontab(RARE + EXTRA)
    cluster.wait(seconds=15)
    assert drift_findings(web1) == drift_findings(web2) == [("warning", DIFFER)]
    assert problem_kinds(web1) == []
    web1.write_crontab(RARE + EXTRA)
    cluster.wait(seconds=15)
    assert drift_findings(web1) == []


@pytest.mark.parametrize("action", ["reload_agent", "restart_agent"])
def test_reloads_and_restarts_do_not_restart_the_delay(cluster, action):
    """Configuration management touches both agents every three minutes."""
    cluster.start(RARE, TWO_NODES)
    cluster.machines[1].write_crontab(RARE + EXTRA)
    for _ in range(3):
        cluster.wait(minutes=3)
        for machine in cluster.machines:
            getattr(machine, action)()
            cluster.wait(seconds=5)
    assert (cluster.alerts.take(), problem_kinds(cluster.machines[0])) == ([], [])
    cluster.wait(minutes=2)
    assert [problem_kinds(machine) for machine in cluster.machines] == [["drift"], ["drift"]]
    cluster.alerts.expect(DIFFER)
