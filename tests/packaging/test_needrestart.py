"""Library updates with the real needrestart, which Ubuntu runs after each automatic update."""

import re
import shutil
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.packaging.bare import ADDRESSES, PACKAGE, bare_machines, join, token_of
from tests.packaging.installed import FILE, PORTS, election_status, installed, lead, term, wait_until_leader
from tests.packaging.machine import SHARED, Machine
from tests.packaging.ssh_cluster import minutely_job
from tests.support.examples import example
from tests.support.node import PROJECT
from tests.support.polling import always, until
from tests.support.requirements import skip_for

pytestmark = [
    pytest.mark.xdist_group("packages-needrestart"),
    pytest.mark.needs("root", "ip", "nsenter", "systemctl", "dpkg", "redis-server", "cron", "perl"),
    pytest.mark.timeout(600),
]
HOOK, SETTINGS = "/etc/needrestart/restart.d/leader.service", "/etc/needrestart/conf.d/leader.conf"
TEST_SETTINGS = r"""
# In a sandboxed unit's mappings, each path begins with the machine's root directory, which is temporary.
$nrconf{blacklist_mappings} = [grep { !/tmp/ } @{$nrconf{blacklist_mappings}}];
# The redis@ units stand for servers on other machines.
$nrconf{blacklist_rc} = [qr(^redis@), qr(^systemd)];
"""
WORKER = """\
#!/bin/sh
trap 'echo stopping; until [ -e /run/task-done ]; do sleep 0.2; done; echo finished; exit' TERM
echo started
while :; do sleep 0.2; done
"""
"""A daemon that completes its task before it stops. The test decides when the task is done."""
BOUND_UNIT = """\
[Unit]
BindsTo=leader-held@default.service
After=leader-held@default.service
[Service]
ExecStart=/usr/bin/worker
KillMode=mixed
[Install]
WantedBy=leader-held@default.service
"""
LEASE_S = 10
"""With `leader setup`'s lease, a stall of 2 s on a loaded machine would end the task."""
TIMEOUT_S = 180


@pytest.fixture(scope="module")
def needrestart() -> Path:
    """Return the directory with the packages of needrestart and its Perl modules."""
    directory = PROJECT / "build/needrestart"
    if not directory.exists():
        skip_for(".ci/needrestart")
    return directory


@pytest.fixture
def host(needrestart: Path, deb: Path) -> Iterator[Machine]:
    """Boot a machine that leads, and whose Redis servers needrestart leaves running."""
    with installed(deb) as booted:
        install_needrestart(booted, needrestart)
        lead(booted)
        yield booted


@pytest.fixture
def cluster(needrestart: Path, deb: Path) -> Iterator[Sequence[Machine]]:
    """Boot the quick start's three machines, each with cron and the worker's unit. The leader is first."""
    with bare_machines(deb) as nodes:
        for node in nodes:
            node.do("rm -f /etc/crontab /var/spool/cron/crontabs/*; systemctl start cron")
            install_needrestart(node, needrestart)
            node.do(f"dpkg --install {SHARED}/{PACKAGE}", within_s=TIMEOUT_S)
        nodes[0].do(f"leader setup {' '.join(ADDRESSES[:3])}")
        nodes[0].do(f"""sed -i 's/^lease = "5s"/lease = "{LEASE_S}s"/' {FILE}""")
        nodes[0].do("systemctl restart leader leader-redis")
        for node in nodes[1:]:
            join(node, token_of(nodes[0]))
        for node in nodes:
            start_worker(node)
        wait_until_healthy(nodes)
        (leader,) = until(lambda: [node for node in nodes if worker_events(node)], "the worker starts")
        yield [leader, *(node for node in nodes if node is not leader)]


def install_needrestart(node: Machine, packages: Path) -> None:
    """Install needrestart on a test machine."""
    shutil.copytree(packages, node.shared / "needrestart")
    node.do(f"dpkg --install {SHARED}/needrestart/*.deb", within_s=TIMEOUT_S)
    node.write("/etc/needrestart/conf.d/test.conf", TEST_SETTINGS)


def start_worker(node: Machine) -> None:
    """Start the example unit, with the test's daemon and as root."""
    unit = example("systemd/worker.service").read_text()
    unit = re.sub(r"(?m)^(User|WorkingDirectory)=.*\n", "", unit)
    node.write("/etc/systemd/system/worker.service", re.sub(r"-- celery .*", "-- /usr/bin/worker", unit))
    node.write("/usr/bin/worker", WORKER, 0o755)
    node.do("systemctl daemon-reload; systemctl start worker")


def worker_events(node: Machine) -> list[str]:
    """Return what the daemon has printed, without the messages of `leader run`."""
    return re.findall(r"(?m)^(?:started|stopping|finished)$", node.log("worker"))


def replace_library(node: Machine, name: str) -> None:
    """Rename a new file over a shared library, as dpkg does."""
    node.do(f"set -e; for file in /usr/lib/*/{name}; do cp -p $file $file.new; mv $file.new $file; done")


def outdated_units(node: Machine) -> set[str]:
    """Return the names of the services that needrestart would restart."""
    return set(re.findall(r"NEEDRESTART-SVC: (.+)\.service", node.do("needrestart -l -b -r l")))


def run_needrestart(node: Machine) -> str:
    """Let needrestart restart the outdated services without asking, and return its output."""
    return node.do("needrestart -l -r a -u NeedRestart::UI::stdio 2>&1", within_s=TIMEOUT_S)


def wait_until_healthy(nodes: Sequence[Machine]) -> None:
    """Wait until `leader health` passes on each node."""
    until(
        lambda: all(node.succeeds("leader health") for node in nodes), "all are healthy", TIMEOUT_S, poll_s=1
    )


def assert_events_for_a_lease(node: Machine, *events: str) -> None:
    """Check that the node leads and its daemon prints nothing new, until an unrenewed lease would be over."""
    always(lambda: worker_events(node) == list(events), f"the worker's events are {events}", LEASE_S)
    wait_until_leader(node)


def test_new_library_reloads_the_agent_and_keeps_the_term_and_the_task(host: Machine) -> None:
    """The agent then has the new library."""
    start_worker(host)
    host.wait_for_log("worker", "started")
    before = term(host)
    replace_library(host, "libz.so.1.*")
    assert outdated_units(host) == {"leader"}

    run_needrestart(host)
    host.wait_for_log("leader", "agent starts", count=2)
    assert_events_for_a_lease(host, "started")
    assert term(host) == before
    assert outdated_units(host) == set()


def test_invalid_configuration_leaves_the_agent_leading_and_listed(host: Machine) -> None:
    """The hook prints the remedy, and the next run after the repair reloads the agent."""
    before = term(host)
    host.do(f"echo nonsense = 1 >> {FILE}")
    replace_library(host, "libz.so.1.*")
    assert "fix the errors from 'leader config check'" in run_needrestart(host)
    assert host.succeeds("leader is-leader")
    assert outdated_units(host) == {"leader"}

    host.do(f"sed -i /nonsense/d {FILE}")
    run_needrestart(host)
    host.wait_for_log("leader", "agent starts", count=2)
    wait_until_leader(host)
    assert (term(host), outdated_units(host)) == (before, set())


def test_upgrade_of_leader_leaves_nothing_to_restart(host: Machine) -> None:
    """Without the package's setting, needrestart lists each unit with a guard."""
    host.do("systemd-run --unit=backup leader once backup -- sleep 600")
    host.do("systemd-run --unit=report /usr/bin/leader-once -c 'sleep 600'")
    until(lambda: host.run("pgrep --count --exact --full 'sleep 600'").output == "2\n", "both jobs run")

    host.do(f"dpkg --install {SHARED}/leader.deb", within_s=TIMEOUT_S)
    host.wait_for_log("leader", "agent starts", count=2)
    assert outdated_units(host) == set()
    host.do(f"rm {SETTINGS}")
    assert outdated_units(host) == {"backup", "report"}


def test_upgrade_with_another_python_lists_the_guards_that_run_the_old_one(host: Machine) -> None:
    """The installed interpreter is made to differ from that of the package."""
    python = "/usr/lib/leader/base/bin/python"
    host.do(f"cp {python} {python}.old && echo >> {python}.old && mv {python}.old {python}")
    host.do("systemd-run --unit=backup leader once backup -- sleep 600")
    until(lambda: host.succeeds("pgrep --exact --full 'sleep 600'"), "the job runs")
    host.do(f"dpkg --install {SHARED}/leader.deb", within_s=TIMEOUT_S)
    host.wait_for_log("leader", "agent starts", count=2)
    assert outdated_units(host) == {"backup"}
    host.do(f"cmp {python} {python}3.15")


def test_hook_during_a_reload_keeps_the_term_and_the_task(host: Machine) -> None:
    """Right after an upgrade of leader, needrestart can still find the agent with its old libraries."""
    start_worker(host)
    host.wait_for_log("worker", "started")
    before = term(host)
    host.do(f"systemctl reload leader && {HOOK}")
    assert_events_for_a_lease(host, "started")
    assert (term(host), host.shown("leader", "NRestarts")) == (before, "0")


def test_server_restart_after_the_hook_keeps_the_term_if_another_server_was_slow(host: Machine) -> None:
    """The agent resumes its lease on two servers. It needs the third's vote when one of them restarts."""
    until(lambda: all(vote["granted"] for vote in election_status(host)["votes"]), "all servers vote")
    before = term(host)
    restarted, _, slow = (f"redis@{port}" for port in PORTS)
    host.do(f"systemctl kill --signal=STOP {slow}")
    with ThreadPoolExecutor() as pool:
        hook = pool.submit(host.do, HOOK)
        host.wait_for_log("leader", "resumed=True")
        host.do(f"systemctl kill --signal=CONT {slow}")
        hook.result()
    host.do(f"systemctl restart {restarted}")
    always(lambda: "no longer leads" not in host.log("leader"), "the node leads", 1.5 * LEASE_S)
    assert term(host) == before


def test_files_are_harmless_after_removal_and_deleted_by_a_purge(host: Machine) -> None:
    """They are conffiles, so a removal keeps them."""
    host.do("dpkg --remove leader")
    assert host.do(f"test -e {SETTINGS} && {HOOK} 2>&1") == ""
    assert outdated_units(host) == set()
    host.do("dpkg --purge leader")
    assert host.do("find /etc/needrestart -name 'leader*'") == ""


def test_new_libc_restarts_a_bound_unit_in_the_same_term(host: Machine) -> None:
    """Needrestart restarts it in one command with `leader-contend@`, on which it depends."""
    host.write("/usr/bin/worker", WORKER, 0o755)
    host.write("/etc/systemd/system/worker.service", BOUND_UNIT)
    host.do("touch /run/task-done; systemctl enable worker; systemctl start leader-contend@default")
    host.wait_for_log("worker", "started")
    before = term(host)
    replace_library(host, "libc.so.6")
    assert outdated_units(host) == {"leader", "leader-contend@default", "worker"}

    run_needrestart(host)
    host.wait_for_log("worker", "started", count=2)
    assert_events_for_a_lease(host, "started", "stopping", "finished", "started")
    assert (term(host), outdated_units(host)) == (before, set())


def test_restart_of_cron_redis_and_the_worker_keeps_the_term_and_the_task(cluster: Sequence[Machine]) -> None:
    """A new libc affects every unit. The machines are updated one at a time, and no cron run is lost."""
    leader, *followers = cluster
    with minutely_job(cluster), ThreadPoolExecutor() as pool:
        wait_until_healthy(cluster)
        before = term(leader)
        for node in cluster:
            replace_library(node, "libc.so.6")
            assert outdated_units(node) >= {"cron", "leader", "leader-redis", "worker"}

        update = pool.submit(run_needrestart, leader)
        leader.wait_for_log("worker", "stopping")
        assert_events_for_a_lease(leader, "started", "stopping")
        leader.do("touch /run/task-done")
        update.result()
        for node in followers:
            wait_until_healthy(cluster)
            run_needrestart(node)
        wait_until_healthy(cluster)
    assert term(leader) == before, leader.log("leader")
    assert list(map(worker_events, cluster)) == [["started", "stopping", "finished", "started"], [], []]
    assert list(map(outdated_units, cluster)) == [set(), set(), set()]


def test_cluster_recovers_from_an_update_of_all_machines_at_once(cluster: Sequence[Machine]) -> None:
    """If the restarts of two Redis servers overlap, the lease ends. A worker must then start again."""
    for node in cluster:
        replace_library(node, "libssl.so.3")
    with ThreadPoolExecutor() as pool:
        outputs = list(pool.map(run_needrestart, cluster))
    assert all("systemctl restart leader-redis.service" in output for output in outputs)
    time.sleep(LEASE_S)  # the lease from before the update must not count as a recovery
    wait_until_healthy(cluster)
    (active,) = until(lambda: [n for n in cluster if worker_events(n)[-1:] == ["started"]], "a worker runs")
    assert active.succeeds("leader is-leader && pgrep -x worker")
    assert list(map(outdated_units, cluster)) == [set(), set(), set()]
