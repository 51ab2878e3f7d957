"""Deploys replace the replicas of `leader cron`, in real time."""

import shutil
import signal
import time
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from leader.base.clock import wall_ms
from tests.support.polling import until
from tests.support.replicas import COMMAND, JSON_COMMAND, replica_group

pytestmark = [
    pytest.mark.stage("cron"),
    pytest.mark.needs("root", "unshare", "nsenter", "setpriv", "gcc"),
    pytest.mark.timeout(1000),
]

CRONTAB = """\
* * * * * LEADER_JOB=quick echo $LEADER_TICK >> quick
* * * * * LEADER_JOB=slow LEADER_OVERLAP=skip echo $LEADER_TICK >> began; sleep 5; echo $LEADER_TICK >> ended
* * * * * leader once own -c 'echo $LEADER_TICK >> own'
* * * * * leader is-leader && echo $LEADER_TICK >> checked
"""
DEPLOYS = [
    # The seconds from the minute at which each new replica starts, and the old leader and follower stop.
    {"new": (-15, -15), "leader": -0.3, "follower": -0.3},
    {"new": (-15, -15), "leader": 0, "follower": 0},
    {"new": (-15, -15), "leader": 0.05, "follower": 0.05},
    {"new": (-15, 6), "leader": -0.02, "follower": 15},
    {"new": (-15, 6), "leader": 0.15, "follower": 15},
    {"new": (-15, 6), "leader": 2, "follower": 15},
    {"new": (-25, -10), "leader": 0.02, "follower": -12},
    {"new": (-0.5, 15), "leader": -1, "follower": 14},
    {"new": (-2, -2), "leader": -0.1, "follower": -0.1},
    {"new": (1, 1), "leader": -0.05, "follower": 0.1},
]


@pytest.fixture
def group(request):
    """Provide Redis servers for replicas."""
    with replica_group(getattr(request, "param", 3)) as started:
        yield started
        print(started.describe())  # noqa: T201 - pytest shows this only after a failure


@pytest.mark.parametrize("group", [3, 1], ids=["three-servers", "one-server"], indirect=True)
def test_ten_rolling_deploys_at_the_minute_lose_interrupt_and_double_no_run(group):
    """The last replicas then run until any missed run would have been reported."""
    group.start(CRONTAB)
    for minute, deploy in enumerate(DEPLOYS, 1):
        leader = group.leader()
        (follower,) = set(group.running) - {leader}
        steps = [(second, group.add) for second in deploy["new"]]
        steps += [(deploy["leader"], leader.signal), (deploy["follower"], follower.signal)]
        for second, step in sorted(steps, key=lambda step: step[0]):
            group.sleep_until(minute, second)
            step()
        assert (leader.wait(), follower.wait()) == (0, 0)
    last_minute = len(DEPLOYS) + 3
    group.sleep_until(last_minute, 40)
    expected = [f"12:{minute:02}:00Z" for minute in range(1, last_minute + 1)]
    for file in ("quick", "began", "ended", "own", "checked"):
        assert [tick[11:] for tick in group.lines(file)] == expected, file
    assert group.lines("alerts") == []
    assert not any("alert opened" in replica.agent_log for replica in group.replicas)
    assert group.leader().run("health").returncode == 0


@pytest.mark.parametrize("command", [COMMAND, JSON_COMMAND], ids=["text", "json"])
def test_runs_missed_while_all_replicas_are_stopped_are_reported_or_caught_up_within_four_minutes(
    group, command
):
    """A further deploy during the late run lets it finish. Catching up needs the servers' own time."""
    due = datetime.fromtimestamp((wall_ms() // 60_000 + 3) * 60, ZoneInfo("Asia/Kolkata"))

    def sleep_until(seconds: int) -> None:
        time.sleep(max(0, due.timestamp() + seconds - wall_ms() / 1000))

    group.environment |= {"TZ": "Asia/Kolkata", "DATABASE_URL": "pg://shop"}
    (group.app / "crontab").write_text(
        f"{due:%M %H} * * * LEADER_JOB=plain echo plain >> ran\n"
        f"{due:%M %H} * * * LEADER_JOB=owed LEADER_CATCH_UP=1h echo $LEADER_NODE >> ran; "
        "until [ -e go ]; do sleep 0.1; done; sleep 2; echo $DATABASE_URL\n"
    )
    old = group.add(), group.add()
    sleep_until(-10)
    for replica in old:
        replica.signal()
    sleep_until(5)
    new = {replica.name: replica for replica in (group.add(entrypoint=command) for _ in range(2))}
    until(lambda: group.lines("ran") and "plain" in str(group.lines("alerts")), "both are handled", 240)
    runner = new[group.lines("ran")[0]]
    runner.signal()
    until(lambda: "this node is paused" in runner.agent_log + runner.output, "the replica has handed over")
    (group.app / "go").touch()
    assert runner.wait() == 0
    if command == JSON_COMMAND:
        of_run = [each for each in runner.objects if each.get("job") == "owed" and "scheduled" in each]
        _start, output, end = (each for each in of_run if "alert" not in each)
        assert (output["message"], end["result"]) == ("pg://shop", "done")
    else:
        assert "owed | leader: started" in runner.output
        assert "owed | pg://shop\nowed | leader: done" in runner.output
    sleep_until(310)
    assert group.lines("ran") == [runner.name]


@pytest.mark.parametrize("keeps_state", [True, False], ids=["same-container", "new-container"])
def test_replica_that_is_killed_every_minute_alerts_within_five_minutes(group, keeps_state):
    """It is down at 12:02, and at each minute from then on."""
    replica = group.start(
        "1 12 * * * LEADER_JOB=broken false\n1 12 * * * LEADER_JOB=hog sleep 600\n"
        "2 12 * * * LEADER_JOB=daily true\n",
        1,
    )
    texts_by_minute = {5: ("broken failed", "hog was interrupted"), 6: ("daily was missed",)}
    for minute in range(7):
        group.sleep_until(minute, 57 if minute else 50)
        replica.signal(signal.SIGKILL)
        replica.wait()
        for text in texts_by_minute.get(minute, ()):
            assert text in str(group.lines("alerts"))
            assert any(f"alert opened: {text}" in each.agent_log for each in group.replicas)
        shutil.rmtree(replica.runtime)
        group.sleep_until(minute, 61 if minute else 50)
        replica = group.add(replica.name if keeps_state else "")
