"""The procedures of the manual's maintenance page, as typed, while cron runs a job every minute."""

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from leader.base.clock import wall_ms
from tests.packaging.bare import ADDRESSES, join, token_of
from tests.packaging.leadership import POLL_S, TIMEOUT_S, make_leader
from tests.packaging.machine import SHARED, Machine
from tests.packaging.ssh_cluster import minutely_job, single_leader, ssh_machines, type_on
from tests.support.pages import blocks
from tests.support.polling import until

pytestmark = [
    pytest.mark.needs("root", "ip", "nsenter", "openssl", "redis-check-rdb", "systemctl", "unshare"),
    pytest.mark.needs("cron", "ssh", "sshd", "sudo"),
    pytest.mark.timeout(1200),
]
MESSAGES = "/var/lib/leader/messages"
SPARE_SERVER = "1 to spare"
NEW_ADDRESS = ADDRESSES[4]


@contextmanager
def quick_start_cluster(deb: Path, count: int = 3) -> Iterator[list[Machine]]:
    """Yield machines of which the first three form a cluster, and check that none sends an alert."""
    with ssh_machines(deb, count) as machines:
        first = machines[0]
        first.do(f"leader setup {' '.join(ADDRESSES[:3])}")
        first.do(f"leader config set jobs.on_trouble 'echo \"$LEADER_TEXT\" >> {MESSAGES}'")
        for machine in machines[1:3]:
            join(machine, token_of(first))
        for machine in machines:
            machine.do("systemctl enable cron")
        wait_for_spare_server(first)
        yield machines
        assert [machine.run(f"cat {MESSAGES}").output for machine in machines] == [""] * len(machines)


def wait_for_spare_server(node: Machine) -> None:
    """Wait until `leader status` on a terminal says that a Redis server is to spare."""
    until(
        lambda: SPARE_SERVER in node.run("script -qefc 'leader status' /dev/null").output,
        "a server is to spare",
        TIMEOUT_S,
        poll_s=POLL_S,
    )


def assert_cluster(nodes: Sequence[Machine], names: set[str], addresses: set[str]) -> None:
    """Assert that each node knows exactly these nodes and servers, and is not paused."""
    for node in nodes:
        status = json.loads(node.do("leader status --json --timeout 10s"))
        assert {each["name"] for each in status["nodes"]} == names
        assert {each["name"].partition(":")[0] for each in status["instances"]} == addresses
        assert not status["pause"]


def test_patch_day_loses_no_run_and_sends_no_alert(deb: Path) -> None:
    """A job that is running on the first machine finishes before its reboot."""
    mute, patch, resume, _, unmute = blocks("sh", "Patch day")
    with (
        quick_start_cluster(deb) as nodes,
        minutely_job(nodes),
        minutely_job(nodes, "checked", "leader is-leader &&"),
    ):
        make_leader(nodes, nodes[0])
        nodes[0].do(f"systemd-run leader once slow -c 'touch {SHARED}/began; sleep 20; touch {SHARED}/ended'")
        until((nodes[0].shared / "began").exists, "the slow job starts")
        type_on(nodes[1], mute)
        for node in nodes:
            # The machine's own method runs `reboot`, and then boots it again.
            assert patch.endswith(" && reboot\n")
            type_on(node, patch.removesuffix(" && reboot\n"))
            node.reboot()
            type_on(node, resume)
            wait_for_spare_server(node)
        assert "LEADER OK" in type_on(nodes[2], unmute)
        assert (nodes[0].shared / "ended").exists()


def test_removing_the_leader_moves_its_server_to_a_new_machine(deb: Path) -> None:
    """The remaining nodes know neither the old machine nor its server."""
    drain, move, clean, forget = blocks("sh", "Removing a machine")
    with quick_start_cluster(deb, 4) as machines:
        web1, web2, web3, web4 = machines
        with single_leader(machines), minutely_job(machines):
            make_leader(machines[:3], web3)
            type_on(web3, drain)
            type_on(web1, move)
            assert not web3.succeeds("systemctl is-active leader-redis")
            web3.do("rm /etc/cron.d/minutely")
            type_on(web3, clean)
            assert "LEADER OK" in type_on(web2, forget)
        assert_cluster([web1, web2, web4], {"web1", "web2", "web4"}, {*ADDRESSES[:2], ADDRESSES[3]})


def test_dead_machine_is_replaced_with_one_command(deb: Path) -> None:
    """The remaining nodes know neither the dead machine nor its server."""
    (replace,) = blocks("sh", "Replacing a dead machine")
    with quick_start_cluster(deb, 4) as machines:
        machines.pop(2).kill()
        web1, _, web4 = machines
        type_on(web1, replace)
        wait_for_spare_server(web4)
        assert_cluster(machines, {"web1", "web2", "web4"}, {*ADDRESSES[:2], ADDRESSES[3]})


def test_last_machine_runs_the_jobs_alone_until_the_others_return(deb: Path) -> None:
    """No run is lost on the way there or back."""
    shrink, grow = blocks("sh", "Running on the last machine")
    with quick_start_cluster(deb) as nodes:
        web1, *others = nodes
        with minutely_job(nodes, "checked", "leader is-leader &&"):
            type_on(web1, shrink)
            for node in others:
                type_on(node, "leader pause --drain")
                node.do("ip link set eth0 down")
            count_runs = f"cat {SHARED}/checked.runs | wc -l"
            before = web1.do(count_runs)
            until(lambda: web1.do(count_runs) != before, "web1 runs the job alone", TIMEOUT_S, poll_s=POLL_S)
            for name in ("web2", "web3"):
                until(partial(web1.succeeds, f"leader forget {name}"), f"{name} is forgotten", poll_s=POLL_S)
            for node in others:
                node.do("ip link set eth0 up")
            type_on(web1, grow)
            for node in others:
                node.do("leader resume")
            wait_for_spare_server(web1)
        assert_cluster(nodes, {"web1", "web2", "web3"}, set(ADDRESSES[:3]))


def test_only_survivor_leads_after_its_server_list_is_replaced(deb: Path) -> None:
    """The steps are those of the manual for a lost majority, and then for adding a machine."""
    (add,) = blocks("sh", "Adding a machine")
    with ssh_machines(deb, 4) as (web1, web2, web3, _):
        web1.do(f"leader setup {' '.join(ADDRESSES[:3])}")
        for node in (web2, web3):
            join(node, token_of(web1))
        wait_for_spare_server(web1)
        for node in (web2, web3):
            node.kill()
        web1.do("systemctl stop leader")
        until(lambda: "removed" in web1.run("leader quorum --purge").output, "the purge works", poll_s=POLL_S)
        web1.do("sed -i '/^instances/s/,.*/]/' /etc/leader/leader.toml")
        web1.do("systemctl start leader && leader wait --timeout 30s")
        web1.do(add.replace("HOST", ADDRESSES[3]))
        until(lambda: web1.succeeds("leader step-down --to web4"), "web4 takes over", poll_s=POLL_S)


def test_stopping_an_agent_as_documented_causes_no_cron_mail(deb: Path) -> None:
    """Cron would mail what the guard prints. It prints only when the agent is stopped while cron runs."""
    stop, start = blocks("sh", "Stopping an agent")
    with quick_start_cluster(deb) as nodes:
        node = nodes[0]
        node.write("/etc/cron.d/plain", "* * * * * root leader is-leader 2>> /run/mailed && true\n")
        node.do("touch /run/mailed; systemctl start cron")
        type_on(node, stop)
        due_ms = (wall_ms() // 60_000 + 1) * 60_000
        until(lambda: wall_ms() > due_ms + 5000, "the line has been due", TIMEOUT_S, poll_s=POLL_S)
        assert node.run("leader is-leader").stderr
        assert not node.run("leader is-leader 2>/dev/null").stderr
        type_on(node, start)
        make_leader(nodes, node)
        assert node.do("cat /run/mailed") == ""


def test_leader_changes_its_address_and_then_its_host_name(deb: Path) -> None:
    """There is no reboot, so its Redis server still listens on the old address when the list changes."""
    with quick_start_cluster(deb) as nodes, single_leader(nodes), minutely_job(nodes):
        web1, _, web3 = nodes
        drain, move, resume = blocks("sh", "Changing an address")
        make_leader(nodes, web3)
        type_on(web3, drain)
        web3.do(f"ip address flush dev eth0 && ip address add {NEW_ADDRESS}/16 dev eth0")
        type_on(web1, move)
        assert "LEADER OK" in type_on(web3, resume)
        assert_cluster(nodes, {"web1", "web2", "web3"}, {*ADDRESSES[:2], NEW_ADDRESS})

        drain, restart = blocks("sh", "Changing a host name")
        make_leader(nodes, web3)
        type_on(web3, drain)
        web3.do("hostname batch1 && echo batch1 > /etc/hostname")
        type_on(web3, restart)
        make_leader(nodes, web3)
        assert_cluster(nodes, {"web1", "web2", "batch1"}, {*ADDRESSES[:2], NEW_ADDRESS})
        assert "LEADER OK" in web1.do("leader health")


def test_documented_line_keeps_the_output_of_every_run(deb: Path) -> None:
    """The file has the output of a successful and a failed run, and `leader job logs` that of the failure."""
    (crontab,) = blocks("crontab", "Keeping the output")
    with ssh_machines(deb, 1) as (node,):
        node.do(f"leader setup {ADDRESSES[0]} && leader wait --timeout 30s")
        node.write("/root/crontab", crontab)
        node.do("crontab /root/crontab && systemctl start cron")
        until(
            lambda: "report" in node.run("leader jobs").output,
            "the line is scanned",
            TIMEOUT_S,
            poll_s=POLL_S,
        )
        for code in (0, 3):
            node.write("/srv/reports/daily", f"#!/bin/sh\necho code {code} >&2\nexit {code}\n", 0o755)
            assert node.run("leader job run report").code == code
        assert node.do("cat /var/log/report.log") == "code 0\ncode 3"
        until(lambda: node.run("leader job logs report").output == "code 3\n", "the failure is stored")
