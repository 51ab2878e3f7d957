"""The packaged agent beside cron: unit order, CPU weight, and many jobs that are due at once."""

from collections.abc import Callable

import pytest

from tests.packaging.installed import FILE, configure, term
from tests.packaging.machine import Machine
from tests.support.polling import until

pytestmark = [
    pytest.mark.stage("load"),
    pytest.mark.xdist_group("packages-burst"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "dpkg", "redis-server", "cron"),
    pytest.mark.timeout(400),
]
JOBS = 200


def test_cron_stops_before_the_agent_and_has_less_cpu_weight(node: Machine) -> None:
    """At a reboot, the agent must not wait for a job that the shutdown would kill."""
    assert "cron.service" in node.shown("leader", "Before").split()
    assert [node.shown(unit, "CPUWeight") for unit in ("leader", "leader-redis")] == ["1000", "1000"]


def test_job_burst_runs_each_job_once_and_keeps_leadership(
    node: Machine, figures: Callable[[str], None]
) -> None:
    """Real cron starts them all in one second, at the default lease; each runs once, in the same term."""
    configure(node)
    node.do(f"sed -i /^lease/d {FILE}; systemctl start leader; leader wait --timeout 50s")
    before = term(node)
    node.do("rm -f /etc/crontab /etc/cron.d/* /var/spool/cron/crontabs/*; touch /run/ran")
    minute = node.do("date -d '+70 seconds' +%M")
    lines = "".join(f"{minute} * * * * root echo {job} >> /run/ran\n" for job in range(JOBS))
    node.write("/etc/cron.d/burst", f"SHELL=/usr/bin/leader-once\n{lines}")
    node.do("systemctl start cron")
    wait = f"until [ $(wc -l < /run/ran) -ge {JOBS} ]; do sleep 1; done"
    assert node.run(f"timeout 150 sh -c '{wait}'", within_s=200).code == 0, node.log("leader")
    until(lambda: not node.succeeds("grep -qsx leader-once /proc/*/comm"), "all jobs have ended")
    assert sorted(map(int, node.do("cat /run/ran").split())) == list(range(JOBS))
    assert term(node) == before, node.log("leader")
    assert node.succeeds("leader is-leader")
    is_weighted = node.succeeds("test -e /sys/fs/cgroup/system.slice/leader.service/cpu.weight")
    figures(
        f"the last of {JOBS} jobs ran at second {node.do('date -r /run/ran +%S')}; "
        f"CPU weight is {'in effect' if is_weighted else 'not in effect: cgroup v2 has no cpu controller'}"
    )
