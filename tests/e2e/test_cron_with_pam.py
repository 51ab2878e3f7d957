"""Guards find the system's agent although PAM gives cron's jobs `XDG_RUNTIME_DIR`, as on Red Hat's family."""

import pytest

from tests.support.cron_cluster import CronNode, RecordedRun, cron_cluster, needs_cron_cluster
from tests.support.polling import until

pytestmark = [pytest.mark.stage("cron"), needs_cron_cluster, pytest.mark.timeout(200)]

CRONTAB = """\
* * * * * root record "called-with-$XDG_RUNTIME_DIR"
* * * * * root LEADER_JOB=plain leader is-leader && record plain
* * * * * root leader once command -- record command
SHELL=/usr/bin/leader-once
* * * * * root record shell
"""
JOBS = "plain", "command", "shell"
GUARD_STARTUP_S = 5
"""By this second of the minute, each guard has chosen its socket."""


def set_runtime_directory_through_pam(node: CronNode) -> None:
    """Let pam_env set the variable. On Red Hat's family pam_systemd does, which needs a running logind."""
    settings = node.machine.directory / "pam_env.conf"
    settings.write_text("XDG_RUNTIME_DIR DEFAULT=/run/user/0\n")
    result = node.shell(f"mkdir -p /run/user/0 && mount --bind {settings} /etc/security/pam_env.conf")
    assert result.code == 0, result


def test_runs_that_are_due_during_a_restart_of_the_agent_start_once() -> None:
    """The agent's socket is missing when cron calls the lines."""
    with cron_cluster(CRONTAB, "a", lease="10s") as cluster:
        node = cluster.nodes["a"]
        set_runtime_directory_through_pam(node)
        cluster.start()
        until(lambda: "plain" in node.shell("cat /run/leader/leader.sock.lines").output, "the line claims")
        assert node.stop() == 0
        assert not node.socket.exists()

        minute = cluster.skip_to_minute(3)
        until(lambda: cluster.runs("called-with-/run/user/0"), "cron calls the lines with the variable")
        cluster.sleep_until(minute, GUARD_STARTUP_S)
        node.start()
        until(lambda: all(map(cluster.runs, JOBS)), "each job starts", 40)
        assert [cluster.runs(job) for job in JOBS] == [[RecordedRun(minute, "a")]] * len(JOBS)
