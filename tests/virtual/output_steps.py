"""Steps that the stories about the output of runs share."""

LOGGING = "keep_output = true\nlog_output = true"


def run_job(cluster, output: str, exit_code: int = 0, options: str = "") -> str:
    """Run the job `report` on the leader, and return the run's short ID."""
    job, leader = cluster.job("report"), cluster.leader()
    job.output, job.exit_code = output, exit_code
    leader.run(f"leader once report --gap 0s {options} -c report")
    return leader.output_of("leader job runs report").splitlines()[1].split()[0]


def logs(machine, options: str, exit_code: int = 0) -> tuple[str, str]:
    """Return the standard output and standard error of `leader job logs report`."""
    process = machine.run(f"leader job logs report {options}")
    assert process.result == exit_code, process.output
    return process.stdout.getvalue(), process.stderr.getvalue()
