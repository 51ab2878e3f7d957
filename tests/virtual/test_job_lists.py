"""What the job lists and the page say about real crontab lines, and what they must keep to themselves."""

import re

import pytest

from tests.virtual.agent_views import ONE_NODE, TWO_NODES

SECRET = "kanarienvogel"
SECRET_LINES = f"""\
* * * * * root leader is-leader && export-orders --token {SECRET}
*/2 * * * * root leader is-leader && export-orders --token {SECRET} --all
SHELL=/usr/bin/leader-once
* * * * * root TOKEN={SECRET} charge --card {SECRET}
* * * * * root LEADER_JOB=refunds refund {SECRET}
"""
SEARCH_REDIS = """
local reads = {string = {"MGET"}, hash = {"HGETALL"}, zset = {"ZRANGE", 0, -1}}
for _, key in ipairs(redis.call("KEYS", "*")) do
    local read = reads[redis.call("TYPE", key).ok]
    local values = redis.call(read[1], key, unpack(read, 2))
    if string.find(key .. table.concat(values), ARGV[1], 1, true) then return 1 end
end
return 0
"""


def row_of(machine, job: str) -> str:
    """Return a job's row of `leader jobs` on a terminal, with single spaces."""
    (row,) = re.findall(f"(?m)^{job}  .*", machine.terminal_output("leader jobs"))
    return " ".join(row.split())


def stop_majority(cluster) -> None:
    """Kill two of the three Redis servers."""
    for server in cluster.servers[1:3]:
        server.kill()


def test_lists_keep_results_and_next_times_without_a_majority(cluster):
    """A job that becomes due meanwhile is no longer called not due yet, although nothing records its miss."""
    cluster.start("", TWO_NODES)
    lines = {"57 1": "early", "0 2": "during", "0 9": "later"}
    cluster.write_crontab(
        "".join(f"{at} * * * root leader is-leader && {job}\n" for at, job in lines.items())
    )
    cluster.wait_until("01:58")
    leader, (follower,) = cluster.leader(), cluster.followers()
    assert "not due yet" in row_of(follower, "during")
    stop_majority(cluster)
    cluster.wait_until("02:00:30")
    assert re.search(f" done 3m.* {leader.name} .* in 23h56m ", row_of(follower, "early"))
    assert re.search(" never run .* in 23h59m ", row_of(follower, "during"))
    assert re.search(" not due yet .* in 6h59m ", row_of(follower, "later"))
    for text in follower.terminal_output("leader jobs"), follower.request("/")[1]:
        assert all(words in text for words in ("no job can start here", "last known results", "in 6h59m"))
    assert "it has not been due yet" in follower.terminal_output("leader jobs later")


@pytest.mark.parametrize(
    ("line", "result"),
    [
        ("@yearly root leader once pay -- pay", "not due yet"),
        ("0 1 * * * root leader once pay -- pay", "never run"),
        ("@reboot root leader once pay -- pay", "never run"),
    ],
    ids=["not due", "due before the cluster began", "no fixed time"],
)
def test_job_is_not_due_yet_only_if_its_schedule_proves_that(cluster, line: str, result: str):
    """The crontab is a few days older than the cluster."""
    cluster.start(f"{line}\n", ONE_NODE)
    assert result in row_of(cluster.leader(), "pay")


def is_in_redis(cluster, text: str) -> bool:
    """Return whether a key or a value on any of the cluster's Redis servers contains the text."""
    replies = {server.execute("EVAL", SEARCH_REDIS, "0", text).strip() for server in cluster.servers[:3]}
    assert replies <= {":0", ":1"}
    return ":1" in replies


@pytest.mark.stage("everyday", feature="page")
def test_arguments_reach_neither_the_page_nor_an_alert_nor_redis(cluster):
    """Runs end, fail and are missed, so that every kind of line is named in a problem."""
    cluster.start(SECRET_LINES, TWO_NODES)
    cluster.job("charge").exit_code = cluster.job("refund").exit_code = 3
    cluster.wait_until("01:58:30")
    for machine in cluster.machines:
        machine.cron.stop()
    cluster.wait_until("02:06")
    node = cluster.machines[0]
    names = [job["job"] for job in node.get("/v1/job-status")["jobs"]]
    assert len(names) == 4
    routes = "/", "/metrics", "/v1/job-status", "/v1/annotations", "/v1/problems", "/v1/runs"
    public = {path: node.request(path)[1] for path in (*routes, *(f"/?job={name}" for name in names))}
    public |= {command: node.output_of(command) for command in ("leader jobs", "leader job runs")}
    public["alerts"] = repr(cluster.alerts.received)
    for job in "export-orders", "charge", "refunds":
        assert (job in public["/"], job in public["alerts"], is_in_redis(cluster, job)) == (True, True, True)
    for argument in SECRET, "--token":
        assert [place for place, text in public.items() if argument in text] == []
        assert not is_in_redis(cluster, argument)
    assert f"charge --card {SECRET}" in node.terminal_output("leader jobs")


def test_list_that_scrolls_ends_with_the_jobs_that_have_a_problem(cluster):
    """A list that fits the terminal does not repeat them."""
    cluster.start(
        "".join(f"* * * * * root leader once {job} -- {job}\n" for job in ("a", "b", "pay")), ["web1"]
    )
    cluster.job("pay").exit_code = 1
    cluster.wait_until("01:56:20")
    low, high = (cluster.leader().terminal_output(f"LINES={lines} leader jobs") for lines in (3, 4))
    assert low.endswith("\n3 jobs, 1 with a problem: pay\n")
    assert "with a problem" not in high
