"""`leader is-leader && job` and `leader once` under Debian's cron on three nodes."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.crontabs import Machine, next_minute
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.polling import until

pytestmark = [
    pytest.mark.stage("timing"),
    pytest.mark.cron,
    pytest.mark.needs("root", "cron", "unshare", "mount", "gcc"),
    pytest.mark.timeout(240),
    pytest.mark.xdist_group("cron"),
]
TWO_MINUTES_S = 130.0
USER = "nobody"
OTHER_USER = "daemon"
GROUP = "games"
"""The group that may claim runs. `USER` is a member, `OTHER_USER` is not."""


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Run three agents with the default lease and sockets that every user can reach."""
    with quorum_of(3) as quorum, short_directory() as directory:
        directory.chmod(0o755)
        settings = Settings(quorum.urls, lease="10s", more=f'[api]\ngroup = "{GROUP}"')
        with Cluster(directory, settings) as nodes:
            yield nodes


class Runs:
    """A job that appends its node's name to a shared file."""

    def __init__(self, directory: Path, name: str) -> None:
        self.notes = directory / f"{name}.notes"
        self.notes.touch()
        self.notes.chmod(0o666)
        self.job = directory / name
        self.job.write_text(f"#!/bin/sh\necho $1 >> {self.notes}\n")
        self.job.chmod(0o755)

    def all(self) -> list[str]:
        """Return the node of each run."""
        return self.notes.read_text().split()


class CronDaemons:
    """The cron daemons of three nodes, with their jobs and mail."""

    def __init__(self, directory: Path, programs: Path, cluster: Cluster) -> None:
        self.asked, self.once, self.refused = (Runs(directory, name) for name in ("asked", "once", "refused"))
        self.machines = [
            self._machine(node, Machine(directory / node.name, programs)) for node in cluster.nodes.values()
        ]

    def _machine(self, node: Node, machine: Machine) -> Machine:
        """Install the node's lines in /etc/cron.d and user crontabs, plus one line that prints."""
        socket = f"LEADER_SOCKET={node.socket}"
        asked = f"{socket} leader is-leader && {self.asked.job} {node.name}"
        once = f"* * * * * {socket} leader once job -- {self.once.job} {node.name}\n"
        refused = (
            f"* * * * * {socket} leader once refused -- {self.refused.job} {node.name} || echo exit $?\n"
        )
        machine.add_member(USER, GROUP)
        machine.add_for_user(USER, once)
        if node.name == "b":
            machine.add_for_user(OTHER_USER, f"* * * * * {asked}\n{refused}")
            machine.add_for_all(f"* * * * * {USER} echo printed\n")
        else:
            machine.add_for_user(OTHER_USER, refused)
            machine.add_for_all(f"* * * * * {USER} {asked}\n* * * * * {USER} echo printed\n")
        return machine

    def have_ticked(self, times: int) -> bool:
        """Return whether every cron has run its lines this often. Each minute causes two mails per node."""
        for machine in self.machines:
            machine.check()
        have_run = all(len(runs.all()) >= times for runs in (self.asked, self.once))
        return have_run and all(len(machine.subjects()) >= 2 * times for machine in self.machines)


def test_cron_jobs_run_once_per_minute_across_failover_without_mail(cluster: Cluster, programs: Path) -> None:
    """The jobs run as ordinary users, with cron's PATH.

    The leader is killed between two minutes, and no run is missed or repeated. With the default lease, a
    leader survives a stall of a second or two. A user who may not claim runs starts no job, and gets a mail
    with the remedy each time.
    """
    with short_directory() as directory:
        directory.chmod(0o755)
        daemons, first = CronDaemons(directory, programs, cluster), cluster.settle()
        with next_minute() as minute, minute.comes_to(daemons.machines):
            until(lambda: daemons.have_ticked(1), "the first minute's jobs have run", TWO_MINUTES_S)
            first.kill()
            second = cluster.wait_for_leader(other_than=first)
            first.start()
            until(lambda: daemons.have_ticked(2), "the second minute's jobs have run", TWO_MINUTES_S)
        for runs in (daemons.asked, daemons.once):
            assert runs.all() == [first.name, second.name], cluster.logs()
        assert not daemons.refused.all()
        for machine in daemons.machines:
            told = sorted(subject.rpartition(" ")[2] for subject in machine.subjects())
            assert told == ["$?", "$?", "printed", "printed"], "authorized users get no mail"
            sentence = f"put it in the group {GROUP}: usermod -aG {GROUP} {OTHER_USER}\nexit 75\n"
            assert machine.mail_file.read_text().count(sentence) == 2
