"""Past runs and their output on a follower, with the package, its sandbox, TLS and a real cron."""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.packaging.machine import Machine
from tests.packaging.ssh_cluster import RUN_TIMEOUT_S, leader_and_follower
from tests.support.polling import until

pytestmark = [
    pytest.mark.xdist_group("packages-run-log"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "ip", "cron", "curl", "sshd"),
    pytest.mark.timeout(400),
]
SECRET, ENCODED_SECRET = "s3cret", "czNjcmV0"
HEADER = 'SHELL=/usr/bin/leader-once\nMAILTO=""\nLEADER_GAP=1h\n'
"""With this gap, each job runs only in the first minute."""
SYSTEM_CRONTAB = f"{HEADER}* * * * * app LEADER_JOB=export; date >> /home/app/export.log 2>&1\n"
USER_CRONTAB = f"""{HEADER}\
* * * * * LEADER_JOB=report; echo {SECRET}; echo warning >&2
* * * * * LEADER_JOB=long; echo first; until [ -e finish ]; do sleep 1; done; echo last
* * * * * LEADER_JOB=backup; date >> /home/app/backup.log 2>&1
LEADER_RETRIES=1
LEADER_RETRY_DELAY=1s
* * * * * LEADER_JOB=flaky; echo try $LEADER_ATTEMPT; [ $LEADER_ATTEMPT = 2 ]
"""
TCP = "http://127.0.0.1:8009"
SOCKET = "--unix-socket /run/leader/leader.sock http://localhost"
Nodes = tuple[Machine, Machine]


def listed_runs(node: Machine) -> dict[str, dict[str, Any]]:
    """Return each job's run, as the user app sees it."""
    return {run["job"]: run for run in json.loads(node.do("leader job runs --json", "app"))["runs"]}


@pytest.fixture(scope="module")
def nodes(deb: Path) -> Iterator[Nodes]:
    """Boot the leader web1 and the follower web2, and wait until cron has run the jobs of the user app."""
    with leader_and_follower(deb, ["app", "other"], SYSTEM_CRONTAB) as (leader, follower):
        for node in (leader, follower):
            node.do("leader config set api.listen 127.0.0.1:8009")
            node.write("/run/crontab", USER_CRONTAB)
            node.do("crontab /run/crontab", "app")
        for node in (leader, follower):
            node.do("systemctl restart cron")
        until(
            lambda: (
                sorted(run["state"] for run in listed_runs(follower).values()) == ["done"] * 4 + ["running"]
            ),
            "all jobs but the long one have ended",
            RUN_TIMEOUT_S,
            poll_s=2,
        )
        yield leader, follower


@pytest.fixture
def follower(nodes: Nodes) -> Machine:
    """Return web2."""
    return nodes[1]


def test_jobs_user_lists_a_successful_run_and_reads_its_output(follower: Machine) -> None:
    """The ID is the first word of the piped row."""
    run_id, *cells = follower.do("leader job runs report | grep report", "app").split()
    assert "web1" in cells
    output = follower.do(f"leader job logs report --run {run_id}", "app")
    assert output.splitlines() == [SECRET, "warning"]


def test_jobs_user_reads_both_attempts_of_a_retried_run(follower: Machine) -> None:
    """The listing counts them."""
    until(lambda: listed_runs(follower)["flaky"]["attempts"] == 2, "the attempts are listed")
    lines = follower.do("leader job logs flaky --run last", "app").splitlines()
    assert (lines[0], lines[-1]) == ("try 1", "try 2")


def test_jobs_user_follows_a_running_run_until_it_ends(nodes: Nodes) -> None:
    """Each line is printed once, although systemd reloads both agents in between."""
    leader, follower = nodes
    with ThreadPoolExecutor() as pool:
        reader = pool.submit(follower.do, "leader job logs long -f > /home/app/seen", "app", 180)
        until(lambda: follower.succeeds("grep first /home/app/seen"), "the first line arrives")
        for node in nodes:
            node.do("systemctl reload leader")
        leader.do("touch /home/app/finish")
        reader.result()
    assert follower.do("cat /home/app/seen") == "first\nlast"


@pytest.mark.parametrize("user", ["other", "guest"])
def test_another_user_gets_the_list_but_no_output(nodes: Nodes, user: str) -> None:
    """The user other may run jobs, and guest may not."""
    for node in nodes:
        assert "report" in node.do("leader job runs", user)
        for options in ("--run last", "--run last --json", "-f"):
            result = node.run(f"leader job logs report {options}", user)
            assert (result.code, result.output, result.stderr.count("\n")) == (1, "", 1), result
            assert SECRET not in result.stderr
    assert nodes[0].do("stat -c '%U %a' /var/lib/leader/output-prod.db* | sort -u") == "leader 600"


def test_tcp_and_the_page_get_no_output(nodes: Nodes) -> None:
    """The same request succeeds on the socket, unless a browser sends it."""
    for node in nodes:
        body = json.dumps({"id": listed_runs(node)["report"]["id"], "node": "web1"})
        read = f"/v1/runs/report/output --silent --write-out ' %{{http_code}}' --data '{body}'"
        assert ENCODED_SECRET in node.do(f"curl {SOCKET}{read}")
        for request in (f"{TCP}{read}", f"{SOCKET}{read} --header 'Origin: http://localhost'"):
            assert node.do(f"curl {request}").endswith((" 403", " 405"))
        for path in ("/", "/?job=report", "/v1/runs", "/v1/runs/report", "/v1/job-status/report"):
            for address in (TCP, SOCKET):
                page = node.do(f"curl --silent --fail --header 'Accept: text/html' {address}'{path}'")
                assert ("report" in page, SECRET in page, ENCODED_SECRET in page) == (True, False, False), (
                    path
                )


@pytest.mark.parametrize("user", ["app", "root"])
@pytest.mark.parametrize("job", ["export", "backup"])
def test_redirected_output_is_explained_with_its_file_and_node(
    follower: Machine, job: str, user: str
) -> None:
    """One line is in /etc/cron.d, and the other in the user's own crontab."""
    result = follower.run(f"leader job logs {job} --run last", user)
    assert (result.output, result.stderr.count("\n")) == ("", 1), result
    assert f"/home/app/{job}.log on web1" in result.stderr
