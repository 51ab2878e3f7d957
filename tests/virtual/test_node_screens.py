"""`leader status` and the web page describe a node alike, under a short name that the commands accept."""

import re

import pytest

from tests.virtual.origin_helpers import bake_image, launch, start_on_external_servers

CRONTAB = "* * * * * root leader is-leader && true\n"
HOSTS = [f"ip-10-0-{subnet}-23.eu-west-1.compute.internal" for subnet in (1, 2, 3)]


def short(machine) -> str:
    """Return a machine's host name without its domain."""
    return machine.name.partition(".")[0]


def shown_state(machine, *, seen_by) -> str:
    """Return a node's state in the table of `leader status`, or "" if it has no row."""
    status = seen_by.terminal_output("leader status")
    row = re.search(rf"^{short(machine)}(?: \(this node\))?  +(\S+(?: \S+)*)", status, re.MULTILINE)
    return row[1] if row else ""


def node_tile(machine) -> str:
    """Return the text of the page's tile Nodes."""
    tile = machine.request("/")[1].partition("<dt>Nodes</dt>")[2].partition("</div>")[0]
    return " ".join(re.sub(r"<[^>]+>", " ", tile).split())


@pytest.mark.parametrize("fault", ["no cron", "no cron without follow_cron", "cron fault", "disk full"])
def test_node_that_cannot_run_jobs_is_not_ready_on_any_screen(cluster, fault):
    """A script still reads `ready`, since the node may lead."""
    cluster.start(CRONTAB, HOSTS)
    leader, (broken, _) = cluster.leader(), cluster.followers()
    if "follow_cron" in fault:
        broken.output_of("leader config set elections.default.follow_cron false")
    if fault == "disk full":
        broken.is_disk_full = True
    elif fault == "cron fault":
        broken.remove_crontab()
    else:
        broken.cron.stop()
    state = fault.partition(" without")[0]
    cluster.wait_for(lambda: shown_state(broken, seen_by=leader) == state, within_s=180, step_s=10)
    assert "2 nodes are ready, 1 is not" in leader.terminal_output("leader status")
    assert node_tile(leader).startswith(f"2 of 3 ready {short(broken)}: {state} ")
    assert re.search(rf"^{broken.name} +candidate +ready ", leader.output_of("leader status"), re.MULTILINE)


def test_clone_is_shown_as_a_copy_only_while_its_source_is_alive(cluster):
    """Without its source, it replaces that node."""
    a, b = start_on_external_servers(cluster, "a", "b")
    clone = launch(cluster, "staging", bake_image(a))
    cluster.wait(seconds=40)
    assert shown_state(clone, seen_by=b) == "copy"
    a.power_off()
    cluster.wait(seconds=20)
    assert shown_state(clone, seen_by=b) == "ready"


@pytest.mark.parametrize("is_observer", [False, True], ids=["candidate", "observer"])
def test_stopped_node_is_listed_until_it_is_forgotten(cluster, is_observer):
    """It is no fault, and a pipe does not list it. It is listed again if it returns and stops once more."""
    cluster.start(CRONTAB, HOSTS)
    leader, (stopped, other) = cluster.leader(), cluster.followers()
    if is_observer:
        stopped.output_of("leader config set node.observer true")
        cluster.wait(seconds=15)
    for _ in range(2):
        stopped.stop_agent()
        cluster.wait(seconds=30)
        assert re.fullmatch(r"stopped \d+s ago", shown_state(stopped, seen_by=leader))
        assert re.fullmatch(rf"2 of 2 ready .* {short(stopped)}: stopped", node_tile(leader))
        assert "stopped" not in leader.output_of("leader status").partition("\nNODE ")[2].partition("\n\n")[0]
        other.output_of(f"leader forget {short(stopped)}")
        cluster.wait(seconds=15)
        assert shown_state(stopped, seen_by=leader) == ""
        stopped.start_agent()
        cluster.wait(seconds=15)


def test_only_the_last_of_many_stopped_nodes_are_sent(cluster, monkeypatch):
    """The others are counted."""
    monkeypatch.setattr("leader.agent.node_details.MAX_STOPPED_NODES", 1)
    cluster.start(names=HOSTS)
    leader, followers = cluster.leader(), cluster.followers()
    for machine in followers:
        machine.stop_agent()
        cluster.wait(seconds=10)
    assert [bool(shown_state(each, seen_by=leader)) for each in followers] == [False, True]
    assert "\n1 more stopped: leader top" in leader.terminal_output("leader status")


def test_step_down_accepts_a_short_name_and_history_names_its_user(cluster):
    """A terminal gets short names and no term, and a pipe the exact names and the terms."""
    cluster.start(names=HOSTS)
    first, (_, second) = cluster.leader(), cluster.followers()
    first.output_of(f"leader step-down --to {short(second)}")
    cluster.wait(seconds=15)
    assert cluster.leader() is second
    second.output_of("leader pause --reason 'new kernel'")
    cluster.wait(seconds=15)
    screens = "".join(first.terminal_output(f"leader {command}") for command in ("status", "history"))
    assert re.search(rf"{short(second)} is paused by [a-z]+: new kernel", screens)
    assert re.search(r" [a-z]+ asked this node to step down", screens)
    assert not re.search(r"eu-west|\d{13}|\bpid\b", screens)
    assert re.search(
        rf"^default +{second.name} .* \d{{13}} ", first.output_of("leader history"), re.MULTILINE
    )
