"""With `leader cron --log json`, each line on both streams is an object."""

import signal

import pytest

from tests.support.polling import until
from tests.support.replicas import JSON_COMMAND, replica_group

pytestmark = pytest.mark.needs("root", "unshare", "nsenter", "setpriv", "gcc")

OBJECT = '{"level":"error",  "msg":"no invoices"}'
CRONTAB = f"""\
1 * * * * LEADER_JOB=binary cat /bin/sh >&2
1 * * * * LEADER_JOB=long head -c 1000000 /dev/zero
2 * * * * LEADER_JOB=report echo '{OBJECT}'; exit 3
CRON_TZ=UTC
"""


@pytest.fixture
def group():
    """Provide Redis servers for replicas."""
    with replica_group() as started:
        yield started


def results(replica) -> dict[str, dict]:
    """Return the last result of each job in a replica's log."""
    return {each["job"]: each for each in replica.objects if "result" in each}


def test_log_is_json_through_a_start_without_redis_any_output_a_failover_and_a_stop(group):
    """The crontab has a warning, and a hook prints text."""
    (group.app / "crontab").write_text(CRONTAB)
    (config := group.app / "leader.toml").write_text(
        '[elections.default]\non_gained = ["echo from a hook"]\n'
    )
    group.environment["LEADER_CONFIG"] = str(config)
    group.set_time(-30)
    for index in range(3):
        group.servers.kill(index)
    first = group.add(entrypoint=JSON_COMMAND)
    until(lambda: any("instance" in each for each in first.objects), "a missing server is logged")
    for index in range(3):
        group.servers.restart(index, keep_data=False)
    group.leader()
    group.set_time(1)
    until(lambda: results(first).keys() == {"binary", "long"}, "both jobs have ended", poll_s=0.5)
    second = group.add(entrypoint=JSON_COMMAND)
    first.process.kill()  # `unshare` itself would print a line if it saw its child killed
    until(second.leads, "the other replica has taken over", poll_s=0.3)
    group.set_time(2)
    result = until(lambda: results(second)["report"], "its job has ended")
    second.signal()
    assert second.wait() == 0

    assert (result["result"], result["exit_code"], result["scheduled"][11:]) == ("failed", 3, "12:02:00Z")
    assert OBJECT in second.output.splitlines()
    _start, *fragments, _end = (each["message"] for each in first.objects if each.get("job") == "long")
    assert "".join(fragments) == "\0" * 1_000_000
    assert {"from a hook", "agent stopped"} <= {each.get("message") for each in second.objects}


def test_traceback_of_a_crashed_agent_is_relayed_as_objects(group):
    """It precedes the scheduler's own last line."""
    (group.app / "crontab").write_text("0 0 31 2 * true\n")
    group.environment["PYTHONFAULTHANDLER"] = "1"
    replica = group.add(entrypoint="ulimit -c 0; exec python -m leader cron --log json crontab")
    until(lambda: "agent starts" in replica.output, "the agent has started")
    replica.agent.send_signal(signal.SIGABRT)
    assert replica.wait() != 0
    *messages, last = (each["message"] for each in replica.objects)
    assert any("most recent call first" in message for message in messages)
    assert "the agent has ended" in last
