"""A crontab of the examples under real cron on the two nodes of a cluster, for one minute."""

import re
from pathlib import Path
from typing import Any

from tests.e2e.crontabs import Machine
from tests.examples.job_resources import USER, JobResources
from tests.support.agents import Cluster
from tests.support.examples import example
from tests.support.node import Node

GROUP = "games"
"""The group that may claim ticks: an existing one, used instead of `leader`."""
SCHEDULE = re.compile(r"^(?![#A-Z])\S+ \S+ \S+ \S+ \S+(?= )", re.MULTILINE)
PRINTS = "echo printed"
ONCE_JOBS = ("report", "send-mail", "archive", "roll-up")


class ExampleCrontab:
    """A system or user crontab on every node, with each line scheduled once at a chosen minute."""

    def __init__(self, form: str, resources: JobResources, cluster: Cluster, programs: Path) -> None:
        """`programs` holds the installed `leader`."""
        self.form, self.resources, self.cluster = form, resources, cluster
        nodes = cluster.nodes.items()
        self.machines = {name: Machine(node.directory / "cron", programs) for name, node in nodes}

    def set(self, minute: int) -> None:
        """Install the crontabs, scheduled at this minute of the hour."""
        for name, machine in self.machines.items():
            machine.add_member(USER, GROUP)
            text = SCHEDULE.sub(f"{minute} * * * *", self._text(self.cluster.nodes[name]))
            if self.form == "system":
                machine.add_for_all(text)
            else:
                machine.add_for_user(USER, text)

    def _text(self, node: Node) -> str:
        """Return the node's crontab, plus a line whose output shows that cron has run."""
        text = self.resources.adapt_example(example(f"crontab/{self.form}").read_text())
        servers = self.resources.environment | {"LEADER_SOCKET": str(node.socket)}
        settings = "".join(f"{name}={value}\n" for name, value in servers.items())
        user = f"{USER} " if self.form == "system" else ""
        return f"{settings}{text}* * * * * {user}{PRINTS}\n"

    def mails(self, name: str) -> list[str]:
        """Return the sorted commands that the node's cron sent mail about."""
        subjects = self.machines[name].subjects()
        return sorted(re.sub(r"^Subject: Cron <.*?> +", "", subject) for subject in subjects)

    def have_ticked(self) -> bool:
        """Return whether every node's cron has processed its lines."""
        for machine in self.machines.values():
            machine.check()
        return all(PRINTS in self.mails(name) for name in self.machines)

    def are_done(self, leader: Node) -> bool:
        """Return whether all jobs have finished, according to the run history, mail and published file."""
        runs = self.runs(leader)
        if not runs.keys() >= set(ONCE_JOBS):
            return False  # a job that has not claimed its run yet has no state
        states = {state for job_runs in runs.values() for _, state in job_runs}
        is_published = (self.resources.shared / "catalogue").exists()
        return states == {"done"} and is_published and len(self.mails(leader.name)) > 1

    def runs(self, leader: Node) -> dict[str, list[tuple[str, str]]]:
        """Return the node and state of each `leader once` run, by job."""
        entries: list[dict[str, Any]] = leader.client(5).jobs()
        return {entry["job"]: [(run["node"], run["state"]) for run in entry["runs"]] for entry in entries}
