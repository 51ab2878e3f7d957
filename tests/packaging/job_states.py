"""The state of a job and its runs on a test machine."""

from leader.api.job_control import fetch_job_status
from leader.model.job_status import JobStatus
from tests.packaging.machine import Machine
from tests.packaging.ssh_cluster import client_of


def job_status(machine: Machine, job: str) -> JobStatus:
    """Return a job's status as the machine's agent knows it."""
    return fetch_job_status(client_of(machine), job).jobs[0]


def run_states(machine: Machine, job: str) -> list[str]:
    """Return the states of a job's runs, newest first."""
    return [run.state for run in job_status(machine, job).runs]
