"""The quick start with the manual's changes for two machines and for one managed Redis, as typed."""

import re

import pytest

from tests.packaging.bare import ADDRESSES, bare_machines, readme_script
from tests.packaging.cluster_setup import leader_of
from tests.packaging.installed import COMPILE_TIMEOUT_S
from tests.packaging.leadership import make_leader
from tests.packaging.machine import SHARED
from tests.packaging.quick_start_steps import (
    RUN_TIMEOUT_S,
    pasted,
    restart_services,
    run_minutes,
    start_cron,
)
from tests.support.certificates import Authority
from tests.support.pages import blocks
from tests.support.polling import until
from tests.support.quick_start import (
    GUARD_WITH_ONCE,
    INSTALL_PACKAGE,
    JOIN,
    LOCAL_ALERTS,
    PERMIT,
    PRINT_TOKEN,
    SET_UP,
)

pytestmark = [
    pytest.mark.needs(
        "root", "apprise", "cron", "ip", "nsenter", "openssl", "redis-check-rdb", "script", "systemctl"
    ),
    pytest.mark.timeout(600),
]
JOIN_AS_OBSERVER, SET_UP_ONE_SERVER = blocks("sh", "Only two machines")
PRIMARY = "primary.example.org"
MAX_LEASE_S = 10
"""The longest lease that setup chooses."""


def install(nodes):
    """Follow step 1, on machines that run cron."""
    for node in nodes:
        start_cron(node)
        node.do("useradd deploy")
        node.do(readme_script(INSTALL_PACKAGE), within_s=COMPILE_TIMEOUT_S)


def finish_quick_start(nodes):
    """Follow steps 6 to 8, and wait until the job is listed as done."""
    for step in (LOCAL_ALERTS, PERMIT, GUARD_WITH_ONCE):
        for node in nodes:
            node.do(readme_script(step), within_s=180)
    until(lambda: run_minutes(nodes), "cron starts the job", RUN_TIMEOUT_S, poll_s=0.5)
    until(lambda: re.search(r"report +done", nodes[-1].run("leader jobs").output), "the run is recorded")
    minutes = run_minutes(nodes)
    assert len(minutes) == len(set(minutes))


def test_two_machines_with_an_observer_survive_the_loss_of_the_leader(deb):
    """The observer has no crontab, and its vote lets the other machine take over."""
    with bare_machines(deb) as nodes:
        first, second, observer = nodes
        install(nodes)
        token = first.do(readme_script(SET_UP + PRINT_TOKEN)).splitlines()[-1]
        pasted(second, JOIN, token)
        assert "sends no alerts" in pasted(observer, JOIN_AS_OBSERVER, token)
        observer.do(readme_script(LOCAL_ALERTS), within_s=180)
        # An observer's file ends with another table than the others'. Both services must still accept it.
        restart_services(observer)
        finish_quick_start([first, second])

        leader = until(lambda: leader_of(nodes), "a node leads")
        (survivor,) = {first, second} - {leader}
        leader.kill()
        before = run_minutes([survivor])
        until(lambda: run_minutes([survivor]) != before, "the next run starts", RUN_TIMEOUT_S, poll_s=0.5)


def test_two_machines_alone_run_the_job_only_while_the_listed_one_is_up(deb):
    """The listed machine has the only vote. A leader that has lost it is critical before its lease ends."""
    with bare_machines(deb, ADDRESSES[:2]) as nodes:
        listed, other = nodes
        install(nodes)
        pasted(other, JOIN, listed.do(readme_script(SET_UP_ONE_SERVER + PRINT_TOKEN)).splitlines()[-1])
        finish_quick_start(nodes)

        make_leader(nodes, other)
        listed.kill()
        until(lambda: other.run("leader is-leader").code == 1, "the other machine stops leading", MAX_LEASE_S)
        until(lambda: other.run("leader health").code == 2, "the other machine is critical")


def test_nodes_of_one_managed_redis_run_the_job_once(deb):
    """The server has a host name, a password, and a certificate that the machines trust."""
    set_up, _test_command = blocks("sh", "Managed Redis")
    with bare_machines(deb) as (*nodes, server):
        authority = Authority(server.shared)
        authority.issue("server", f"DNS:{PRIMARY}")
        server.do(
            "ln -s /usr/bin/redis-check-rdb /run/redis-server; "
            "/run/redis-server --daemonize yes --save '' --requirepass sesame --port 0 --tls-port 6379 "
            f"--tls-cert-file {SHARED}/server.pem --tls-key-file {SHARED}/server.key --tls-auth-clients no"
        )
        install(nodes)
        for node in nodes:
            node.write("/usr/local/share/ca-certificates/provider.crt", authority.ca_file.read_text())
            node.do(f"update-ca-certificates; echo {ADDRESSES[2]} {PRIMARY} >> /etc/hosts")
            assert "1 of 1 Redis server" in node.do(f"echo sesame | {set_up}")
        finish_quick_start(nodes)
