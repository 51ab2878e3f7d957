"""The manual's examples that need several nodes and a fault do what their pages say."""

import re
from dataclasses import replace

import pytest

from tests.support.pages import blocks
from tests.virtual.job_helpers import recent


def system_crontab(section: str) -> str:
    """Return a section's crontab with the user column, and with the simulated programs' names."""
    (block,) = blocks("crontab", section)
    return re.sub(r"(?m)^(\d.*\*) ", r"\1 root", block).replace("/srv/", "")


def test_next_leader_repeats_a_run_whose_machine_died(cluster):
    """The machine dies long after the default wait would have ended."""
    cluster.job("dump").duration_s = 600
    cluster.start(system_crontab("Without the crontab setting"))
    cluster.wait_until("02:03")
    dead = cluster.leader()
    dead.power_off()
    cluster.wait_until("02:04")
    assert [start.node for start in cluster.job("dump").starts] == [dead.name, cluster.leader().name]


def test_election_on_two_nodes_runs_their_job_without_an_alert(cluster):
    """The third node has neither the election nor the line."""
    cluster.start("*/5 * * * * root leader once report -- report\n")
    databases = cluster.machines[:2]
    for machine in databases:
        machine.configure(replace(cluster.settings, elections={"default": 100, "db": 100}))
        machine.reload_agent()
        machine.write_crontab(system_crontab("Jobs for only some nodes"), "db")
    cluster.wait_until("02:10")
    (start,) = cluster.job("vacuum").starts
    assert start.node in {machine.name for machine in databases}
    assert [machine.problems() for machine in cluster.machines] == [[], [], []]
    cluster.alerts.expect()


@pytest.mark.parametrize(("setting", "late_starts"), [("LEADER_CATCH_UP=6h", 1), ("", 0)])
def test_resumed_standby_starts_runs_late_only_if_it_had_catch_up_before(cluster, setting, late_starts):
    """Adding the setting after the switch is safe."""
    crontab = "SHELL=/usr/bin/leader-once\n0 2 * * * root LEADER_JOB=backup {} backup\n"
    cluster.start(crontab.format(setting), names=["web1"], launcher=True)
    cluster.wait_until("01:57")
    (machine,) = cluster.machines
    machine.output_of("leader pause")
    cluster.wait_until("02:03")
    assert recent(machine, "backup") == ["missed"]
    machine.output_of("leader resume")
    cluster.write_crontab(crontab.format("LEADER_CATCH_UP=6h"))
    cluster.wait_until("02:08")
    assert len(cluster.job("backup").starts) == late_starts
