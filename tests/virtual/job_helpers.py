"""What the stories about jobs ask of an agent, and two outages that they share."""

from leader.cli import scan
from tests.virtual.agent_views import document
from tests.virtual.harness.process import sleep

KEEP_OUTPUT = "keep_output = true"
UNDECIDED = 75
"""The exit code of a guard that has not run its job to the end."""


def job_status(machine, job: str) -> dict:
    """Return a job's entry in `/v1/job-status`."""
    return document(machine, "job-status", job)["jobs"][0]


def recent(machine, job: str) -> list[str]:
    """Return the results of a job's runs, newest first."""
    return job_status(machine, job)["recent"]


def forecast(machine, job: str) -> str:
    """Return the forecast for a job's missed run as "OUTCOME: REASON", or "" if there is none."""
    forecasts = document(machine, "annotations", job)["forecasts"]
    return "".join(f"{each['outcome']}: {each['reason']}" for each in forecasts)


def start_counts(cluster, *jobs: str) -> dict[str, int]:
    """Return how often each job has started."""
    return {job: len(cluster.job(job).starts) for job in jobs}


def stop_services_until(cluster, time: str) -> None:
    """Stop cron and the agents for a while. The Redis servers keep their data."""
    for machine in cluster.machines:
        machine.cron.stop()
        machine.stop_agent()
    cluster.wait_until(time)
    for machine in cluster.machines:
        machine.cron.start()
        machine.start_agent()


def stop_majority_until(cluster, time: str) -> None:
    """Kill two Redis servers for a while. They return empty."""
    for server in cluster.servers[1:]:
        server.kill()
    cluster.wait_until(time)
    for server in cluster.servers[1:]:
        server.start()


def stop_causes(machine, job: str) -> list[str]:
    """Return the causes of a job's stopped runs."""
    return list(machine.get(f"/v1/job-attempts/{job}")["stop_causes"].values())


def guarded_crontab(**jobs: tuple[object, str]) -> str:
    """Return a crontab with these jobs, given the minutes and settings of each. Its program has its name."""
    lines = (f"{at} * * * * root LEADER_JOB={job} {settings} {job}\n" for job, (at, settings) in jobs.items())
    return "SHELL=/usr/bin/leader-once\n" + "".join(lines)


def programs(cluster, **durations_s: float) -> list:
    """Return the programs with these names, each set to take that long."""
    jobs = list(map(cluster.job, durations_s))
    for job, duration_s in zip(jobs, durations_s.values(), strict=True):
        job.duration_s = duration_s
    return jobs


def reload_with_slow_scan(machine, monkeypatch, scan_s):
    """Reload the agent, and return during its first scan."""
    quick_scan = scan.scan
    monkeypatch.setattr(scan, "scan", lambda *arguments: sleep(scan_s) or quick_scan(*arguments))
    machine.reload_agent()
