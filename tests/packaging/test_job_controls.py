"""The guide's crontab with a chain, a lock and reruns, as an ordinary user and in real time."""

import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pytest

from leader.base.clock import wall_ms
from tests.packaging.bare import ADDRESSES, PACKAGE, bare_machines, join, token_of
from tests.packaging.job_states import job_status, run_states
from tests.packaging.late_run import NOTICE_S
from tests.packaging.machine import SHARED, Machine
from tests.support.pages import GUIDE, blocks_of
from tests.support.polling import always, until

pytestmark = [
    pytest.mark.needs("root", "ip", "nsenter", "unshare", "systemctl", "dpkg", "redis-server", "cron"),
    pytest.mark.timeout(1500),
]
TIMEOUT_S = 360
"""A rerun waits for two minutes of silence, and then for the launcher's next minute."""
JOBS = "dump", "upload", "index"
JOB_SCRIPT = f"""\
#!/bin/sh
log() {{ echo $(date +%s%N) $LEADER_JOB $1 $(id -un) $LEADER_TICK >> {SHARED}/events; }}
log started
while [ $LEADER_JOB = dump ] && [ ! -e {SHARED}/finish ]; do sleep 1; done
log ended
"""
REPLICA_UNIT = f"""\
[Service]
User=app
RuntimeDirectory=leader
Environment=LEADER_CLUSTER=test LEADER_QUORUM=redis://{ADDRESSES[2]}:6379
Environment=LEADER_RUNTIME_DIR=/run/leader LEADER_STATE_DIR=/tmp/state
ExecStart=/usr/bin/leader cron /srv/crontab
KillMode=mixed
TimeoutStopSec=10
[Install]
WantedBy=multi-user.target
"""
"""As under Docker, only the main process gets SIGTERM, and all are killed 10 s later. No state is kept."""


@pytest.fixture
def machines(deb: Path) -> Iterator[list[Machine]]:
    """Boot three machines with the package, the user `app`, and the commands of the crontab."""
    with bare_machines(deb) as booted:
        for machine in booted:
            machine.do(f"dpkg --install {SHARED}/{PACKAGE}", within_s=180)
            machine.do("rm -f /etc/crontab /var/spool/cron/crontabs/*; useradd --create-home app")
            machine.do(f"install --owner app /dev/null {SHARED}/events")
            for job in JOBS:
                machine.write(f"/srv/{job}", JOB_SCRIPT, 0o755)
        yield booted
        for machine in (machine for machine in booted if machine.is_running):
            logs = machine.log("leader"), machine.log("replica"), machine.run("leader jobs dump").output
            print(*logs, (machine.shared / "events").read_text())  # noqa: T201 - shown only after a failure


def write_crontab(machines: Sequence[Machine], earliest_in_s: int) -> None:
    """Write the guide's crontab, with the nightly jobs due soon, and the hourly job due every minute."""
    text = next(block.text for block in blocks_of(GUIDE / "job-controls.md") if block.language == "crontab")
    due = time.gmtime(wall_ms() // 1000 + earliest_in_s + 59)
    text = text.replace("0 * * * *", "* * * * *").replace("0 2 * * *", f"{due.tm_min} * * * *")
    for machine in machines:
        machine.write("/srv/crontab", text)


def start_service_and_cron(machines: Sequence[Machine]) -> None:
    """Set up a cluster in which each machine has a Redis server, and install the user's crontab."""
    first, *others = machines
    first.do(f"leader setup {' '.join(ADDRESSES[:3])}")
    for machine in others:
        join(machine, token_of(first))
    for machine in machines:
        machine.do("leader config set jobs.users app && systemctl enable --now cron")
    first.do("leader wait --any --timeout 50s")
    write_crontab(machines, NOTICE_S)
    for machine in machines:
        machine.do("crontab /srv/crontab", "app")


def start_leader_cron(machines: Sequence[Machine]) -> None:
    """Run two replicas of `leader cron` as the user, with one Redis server on the third machine."""
    *replicas, server = machines
    server.do("ln -s redis-check-rdb /usr/bin/redis-server")
    server.do(f"systemd-run redis-server --bind {ADDRESSES[2]} --protected-mode no --dir /tmp")
    write_crontab(replicas, NOTICE_S + 30)  # the first election comes on top
    for replica in replicas:
        replica.write("/etc/systemd/system/replica.service", REPLICA_UNIT)
        replica.do("systemctl enable --now replica")


def event_rows(*machines: Machine) -> list[list[str]]:
    """Return the time, job, event, user and tick that the commands have logged, oldest first."""
    texts = ((machine.shared / "events").read_text() for machine in machines)
    return sorted(line.split() for text in texts for line in text.splitlines())


def events(*machines: Machine) -> list[str]:
    """Return the events on these machines, such as "dump started", oldest first."""
    return [f"{job} {event}" for _, job, event, *_ in event_rows(*machines)]


def wait_for_dump(machines: Sequence[Machine]) -> Machine:
    """Return the machine on which the dump starts."""
    return until(
        lambda: next(machine for machine in machines if "dump started" in events(machine)),
        "the dump starts",
        TIMEOUT_S,
        poll_s=1,
    )


@pytest.mark.parametrize("fault", [Machine.kill, Machine.reboot])
@pytest.mark.parametrize("start", [start_service_and_cron, start_leader_cron])
def test_next_leader_repeats_the_interrupted_dump_and_then_uploads(
    machines: list[Machine], start: Callable[[Sequence[Machine]], None], fault: Callable[[Machine], None]
) -> None:
    """The index waits for the repeated dump, and no job is left with a problem."""
    start(machines)
    first = wait_for_dump(machines)
    until(lambda: run_states(first, "upload") == ["running"], "the upload waits", poll_s=1)
    always(lambda: events(*machines)[-1] == "dump started", "nothing runs beside the dump", 5)
    node, others = first.do("hostname"), [machine for machine in machines if machine is not first]
    fault(first)
    if fault is Machine.kill:  # as the guide says, or the lock would stay taken for ten minutes
        until(lambda: others[0].succeeds(f"leader forget {node}"), "the node is forgotten", poll_s=1)

    second = wait_for_dump(others)
    until(lambda: "running" in run_states(second, "index"), "the index waits", TIMEOUT_S, poll_s=1)
    always(lambda: events(*machines)[-1] == "dump started", "nothing runs beside the repeated dump", 5)
    (second.shared / "finish").touch()
    until(lambda: run_states(second, "upload")[0] == "done", "the upload succeeds", TIMEOUT_S, poll_s=1)
    until(lambda: "index ended" in events(second)[events(second).index("dump ended") :], "the index runs")

    chain = [event for event in events(*machines) if not event.startswith("index")]
    assert chain == ["dump started", "dump started", "dump ended", "upload started", "upload ended"]
    rows = event_rows(*machines)
    assert {user for *_, user, _ in rows} == {"app"}
    assert len({tick[: -len(":00Z")] for _, job, *_, tick in rows if job != "index"}) == 1
    assert run_states(second, "dump") == run_states(second, "upload") == ["done", "interrupted"]
    until(lambda: not any(job_status(second, job).failure for job in JOBS), "all jobs have recovered")
