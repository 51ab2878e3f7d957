"""Ordinary services and timers that run only on the node that leads: the examples, and the packaged units.

A second agent on the same machine, `rival`, takes over whenever the first one releases its lease.
"""

import pytest

from tests.packaging.installed import lead
from tests.packaging.machine import Machine
from tests.support.examples import example
from tests.support.polling import until

pytestmark = [
    pytest.mark.xdist_group("packages-bound-services"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "dpkg", "redis-server"),
    pytest.mark.timeout(300),
]
EXAMPLES = "/usr/share/doc/leader/examples/systemd"
WORKER_UNIT, TIMED, TIMER = (
    "systemd/bound-worker.service",
    "systemd/health-check.service",
    "systemd/health-check.timer",
)
UNITS = "/etc/systemd/system"
EACH_SECOND = "[Timer]\nOnCalendar=\nOnCalendar=*:*:*\n"
RIVAL = """\
[Service]
Type=notify
User=leader
Environment=LEADER_RUNTIME_DIR=/run/rival LEADER_STATE_DIR=/var/lib/rival
RuntimeDirectory=rival
StateDirectory=rival
ExecStart=/usr/bin/leader agent --node rival
"""
ASK_RIVAL = "LEADER_SOCKET=/run/rival/leader.sock leader"
WORKER = f"""\
#!/bin/sh
# Notes at its end what the rival says of itself. /tmp/stop_s makes it stop slowly.
stop() {{
    sleep $(cat /tmp/stop_s || echo 0)
    {ASK_RIVAL} is-leader --timeout 10s
    echo $? >> /tmp/ends
    exit
}}
trap stop TERM
echo started >> /tmp/starts
sleep infinity &
wait
"""


@pytest.fixture(scope="module")
def bound(node: Machine) -> Machine:
    """A machine whose worker is bound to leadership, with a rival that stands by."""
    node.write(f"{UNITS}/rival.service", RIVAL)
    node.write("/usr/local/bin/worker", WORKER, 0o755)
    node.write("/usr/local/bin/health-check.py", "#!/bin/sh\necho checked >> /tmp/checks\n", 0o755)
    node.write(f"{UNITS}/bound-worker.service.d/asks.conf", "[Service]\nKillMode=mixed\n")
    node.write(f"{UNITS}/health-check.timer.d/often.conf", EACH_SECOND)
    for path in (WORKER_UNIT, TIMED, TIMER):
        node.do(f"cp {EXAMPLES}/{example(path).name} {UNITS}")
    lead(node)
    node.do("systemctl enable bound-worker; systemctl start rival leader-contend@default")
    until(lambda: is_worker_running(node), "the worker runs")
    return node


def is_worker_running(node: Machine) -> bool:
    """Whether the worker runs."""
    return node.succeeds("systemctl is-active --quiet bound-worker") and node.succeeds("test -e /tmp/starts")


def lead_again(node: Machine) -> None:
    """Move leadership from the rival back to this node."""
    node.do("leader resume")
    node.do(f"{ASK_RIVAL} pause")
    until(lambda: is_worker_running(node), "the worker runs again")
    # Resumed any earlier, the rival could win the lease that it has just released.
    node.do(f"{ASK_RIVAL} resume")


def test_bound_service_stops_before_handover_and_restarts_with_leadership(bound: Machine) -> None:
    """The lease is held until the service has stopped: its TERM trap sees that the rival does not lead."""
    bound.do("rm -f /tmp/ends; leader pause")
    until(lambda: bound.succeeds(f"{ASK_RIVAL} is-leader"), "the rival leads")
    assert bound.do("cat /tmp/ends") == "1"
    assert not is_worker_running(bound)
    assert bound.shown("leader-held@default", "ActiveState") == "inactive"
    assert bound.shown("leader-contend@default", "ActiveState") == "active"
    lead_again(bound)
    assert bound.shown("leader-held@default", "ActiveState") == "active"


def test_drain_keeps_leading_until_a_slow_bound_service_has_stopped(bound: Machine) -> None:
    """Its stop outlasts the lease of 10 s. Any other hand-over would wait for only a third of that."""
    drop_in = f"{UNITS}/bound-worker.service.d/slow.conf"
    bound.write(drop_in, "[Service]\nTimeoutStopSec=1min\n")
    bound.do("systemctl daemon-reload; rm -f /tmp/ends; echo 12 > /tmp/stop_s")
    bound.do("leader pause --drain --timeout 40s")
    assert bound.do("cat /tmp/ends") == "1"
    until(lambda: bound.succeeds(f"{ASK_RIVAL} is-leader"), "the rival leads")
    assert not is_worker_running(bound)
    bound.do(f"rm /tmp/stop_s {drop_in}; systemctl daemon-reload")
    lead_again(bound)


def test_bound_service_restarts_after_a_crash_and_a_deploy(bound: Machine) -> None:
    """With the default start limit, systemd would give up after five starts."""
    for command in (*["kill --signal=KILL"] * 6, "try-restart"):
        starts = bound.do("wc -l < /tmp/starts")
        bound.do(f"systemctl {command} bound-worker")
        until(lambda: bound.do("wc -l < /tmp/starts") != starts, "the worker starts again")  # noqa: B023


def test_bound_service_cannot_be_started_manually_on_follower(bound: Machine) -> None:
    """The unit that it is bound to fails to start."""
    bound.do("leader pause")
    until(lambda: bound.succeeds(f"{ASK_RIVAL} is-leader"), "the rival leads")
    assert bound.run("systemctl start bound-worker").code != 0
    bound.do("systemctl try-restart bound-worker")
    assert not is_worker_running(bound)
    lead_again(bound)


def test_bound_service_restarts_when_contend_unit_is_killed(bound: Machine) -> None:
    """Killing `leader run` stops all bound units, until systemd restarts the contend unit."""
    starts = bound.do("wc -l < /tmp/starts")
    bound.do("systemctl kill --kill-whom=main --signal=KILL leader-contend@default")
    until(lambda: bound.do("wc -l < /tmp/starts") != starts, "the worker was started again")
    assert is_worker_running(bound)


def test_timer_runs_its_service_only_on_the_leader(bound: Machine) -> None:
    """On a follower, or without an agent, ExecCondition skips the service without failing it."""
    bound.do("systemctl start health-check.timer")
    until(lambda: bound.succeeds("test -s /tmp/checks"), "the timer has started the service")
    bound.do("leader pause")
    until(lambda: not bound.succeeds("leader is-leader"), "the node stops leading")
    assert_skipped(bound)
    bound.do("systemctl stop leader")
    assert_skipped(bound)
    bound.do("systemctl stop health-check.timer; systemctl start leader")
    lead_again(bound)


def assert_skipped(bound: Machine) -> None:
    """Check that the timer keeps firing, and that its service is skipped without failing."""
    until(lambda: bound.shown("health-check", "Result") == "exec-condition", "the service is skipped")
    checks = bound.do("wc -l < /tmp/checks")
    for _ in range(2):
        last = bound.shown("health-check.timer", "LastTriggerUSec")
        until(lambda: bound.shown("health-check.timer", "LastTriggerUSec") != last, "the timer fires")  # noqa: B023
    assert bound.do("wc -l < /tmp/checks") == checks
    assert not bound.succeeds("systemctl is-failed health-check")
