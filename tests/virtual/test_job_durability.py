"""No failure, recent run or disabled job is forgotten when machines reboot or are replaced."""

from tests.virtual.agent_views import ONE_NODE, TWO_NODES
from tests.virtual.job_helpers import recent

DAILY = "leader once daily --gap 24h -- daily"


def start_with_jobs(cluster):
    """Start one machine, and leave a failed job, one within its gap and a disabled one."""
    cluster.start(names=ONE_NODE, jobs="keep_output = true")
    cluster.job("report").exit_code, cluster.job("report").output = 3, "no such table"
    machine = cluster.leader()
    machine.run("leader once report -- report")
    machine.output_of(DAILY)
    machine.output_of("leader once sync -- sync")
    machine.output_of("leader job disable sync")
    return machine


def assert_jobs_remain(cluster):
    """Check on the next leader that the effects of `start_with_jobs` have lasted."""
    cluster.wait(seconds=20)
    leader = cluster.leader()
    assert leader.get("/v1/job-status/report")["jobs"][0]["failure"]["code"] == 3
    assert leader.get("/v1/jobs/report")["in_trouble"]
    assert "no such table" in leader.output_of("leader job logs report")
    leader.output_of(DAILY)
    leader.output_of("leader once sync --gap 0s -- sync")
    assert len(cluster.job("daily").starts) == len(cluster.job("sync").starts) == 1


def test_job_history_survives_a_power_cut_and_the_replacement_of_the_node(cluster):
    """The state directory restores the servers, and they restore the new machine."""
    old = start_with_jobs(cluster)
    cluster.job("import").duration_s = 600
    old.begin("leader once import -- import")
    cluster.wait(seconds=1)
    old.power_off()
    for server in cluster.servers:
        server.start()
    old.boot()
    assert_jobs_remain(cluster)
    assert recent(old, "import") == ["interrupted"]
    old.stop_agent()
    cluster.add_machine("web2")
    assert_jobs_remain(cluster)


def test_job_history_survives_replacing_each_node_and_server(cluster):
    """In the end no original copy is left."""
    machine = start_with_jobs(cluster)
    for number, server in enumerate(cluster.servers):
        machine.stop_agent()
        server.start()
        machine = cluster.add_machine(f"new{number}")
        assert_jobs_remain(cluster)


def test_jobs_that_outlive_their_agent_are_recorded_correctly(cluster):
    """One ends during a long outage, and the other is still running after it."""
    cluster.start(names=TWO_NODES)
    leader, (other,) = cluster.leader(), cluster.followers()
    cluster.job("short").exit_code, cluster.job("short").duration_s = 5, 10
    cluster.job("long").duration_s = 600
    guard = leader.begin("leader once short -- short")
    leader.begin("leader once long -- long")
    cluster.wait(seconds=5)
    assert recent(other, "short") == recent(other, "long") == ["running"]
    leader.agent.kill()
    assert cluster.wait_for_process(guard).result == 5
    cluster.wait_for(lambda: recent(other, "short") == recent(other, "long") == ["interrupted"], step_s=5)
    leader.start_agent()
    cluster.wait(seconds=30)
    assert (recent(other, "short"), recent(other, "long")) == (["failed"], ["running"])
