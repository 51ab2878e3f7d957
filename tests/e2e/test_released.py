"""What is released stays: commands, options, library, configuration, JSON, exit codes, all that is stored.

The released version is installed beside this one. Its agents, commands and library write and read; then those
of today take their places, node by node.
"""

import json
import os
import subprocess
import sys
import tomllib
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from leader import __version__
from tests.e2e.released import RELEASES, RELEASES_WITH_RECORDS, Release, install_release
from tests.samples.stored import SAMPLES
from tests.support.agents import PROJECT, Cluster, Node, Settings, quorum_of, short_directory, term_of
from tests.support.polling import WAIT_TIMEOUT_S, until
from tests.support.watch import LeaderMonitor

pytestmark = [pytest.mark.xdist_group("released"), pytest.mark.needs("git")]
TODAY = (sys.executable, "-m", "leader")
SURFACE = PROJECT / "tests/e2e/surface.py"
SKIPPED = 9
LAZY_ROUTES = ("/metrics", "/")
"""Routes whose modules a released agent imports on first use."""

CONFIGURATION = """
cluster = "main"
[node]
name = "web-1"
[quorum]
instances = ["redis://10.0.0.11", "redis://10.0.1.11", "redis://10.0.2.11"]
lease = "8s"
username = "agent"
password_file = "{file}"
generation = 3
[quorum.tls]
ca_file = "{file}"
cert_file = "{file}"
key_file = "{file}"
[quorum.previous]
instances = ["redis://10.0.0.11"]
lease = "9s"
[elections.default]
priority = 7
preempt = true
preempt_delay = "40s"
on_gained = ["gained"]
on_lost = ["lost"]
hook_timeout = "11s"
[fitness]
command = ["fit"]
interval = "12s"
timeout = "6s"
rise = 4
fall = 5
max_load_per_cpu = 8.0
max_memory = "95%"
min_free_disk = {{ "/" = "2%" }}
required_mounts = ["/"]
required_processes = ["nginx"]
[watchdog]
mode = "automatic"
device = "/dev/null"
safety_margin = "1s"
[api]
listen = "127.0.0.1:8009"
group = "root"
socket_mode = "0600"
"""
"""Every key of the first release, with a value that is not its default."""

LATER_CONFIGURATION = """
cluster = "main"
[node]
name = "web-1"
observer = true
[quorum]
instances = ["rediss://10.0.0.11"]
tls = {{ pinned_file = "{certificate}" }}
[elections.default]
follow_cron = false
[jobs]
users = ["nobody"]
on_trouble = ["page"]
keep_output = true
"""
"""The keys that were added up to version 0.2."""

ENVIRONMENT = {
    "LEADER_CLUSTER": "other",
    "LEADER_NODE": "web-2",
    "LEADER_QUORUM": "redis://10.0.0.21 redis://10.0.1.21 redis://10.0.2.21",
    "LEADER_LEASE": "12s",
    "LEADER_PASSWORD_FILE": "{file}.new",
}

EXIT_CODES: dict[tuple[str, ...], int] = {
    ("is-leader",): 1,
    ("is-leader", "other"): 2,
    ("is-leader", "--socket", "/nowhere"): 3,
    ("run", "--timeout", "1ms", "--", "true"): 75,
    ("once", "report", "--skipped-exit", str(SKIPPED), "--", "true"): SKIPPED,
    ("once", "a b", "--", "true"): 2,
    ("fence", "/proc/none", "--term", "1", "--", "true"): 1,
    ("step-down",): 1,
    ("health",): 0,
    ("config", "check", "--config", "/nowhere"): 78,
}
"""Of calls on a node that does not lead, within the gap after `report` was started on another one."""

ROUTES = {
    "/leader": 503,
    "/livez": 200,
    "/readyz": 200,
    "/metrics": 200,
    "/nowhere": 404,
    "/v1/status": 200,
    "/v1/history": 200,
    "/v1/jobs": 200,
    "/v1/jobs/report": 200,
    "/v1/elections/default": 200,
    "/v1/elections/default/leader": 503,
    "/v1/elections/other/leader": 404,
}
"""What an agent that does not lead answers."""

LIBRARY = """
import leader
client = leader.Client()
with client.once("library"):
    print(client.is_leader(), client.leadership().term, client.status()["node"])
"""


@pytest.fixture(scope="module", params=RELEASES)
def release(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Release:
    """Each released version."""
    return install_release(tmp_path_factory.mktemp("released"), request.param)


@pytest.fixture(scope="module")
def surfaces(release: Release) -> tuple[dict[str, Any], dict[str, Any]]:
    """Options and names of the library, as released and as they are."""
    pythons = release.python, sys.executable
    was, now = (json.loads(output_of([python, str(SURFACE)], COLUMNS="200")) for python in pythons)
    return was, now


@pytest.fixture
def cluster(release: Release) -> Iterator[Cluster]:
    """Three nodes of the released version; the last finds its package where an upgrade replaces it."""
    with quorum_of(3) as quorum, short_directory() as directory:
        nodes = Cluster(directory, Settings(quorum.urls), quorum=quorum)
        for node in nodes.nodes.values():
            node.program = release.command
        (directory / "package").symlink_to(release.library)
        node.program = (release.python, "-P", "-m", "leader")
        node.environment["PYTHONPATH"] = str(directory / "package")
        with nodes:
            yield nodes


def output_of(command: Sequence[str], **environment: str) -> str:
    """What it prints; it must end well."""
    done = subprocess.run(
        command,
        env={"PATH": os.defpath, **environment},
        cwd="/",
        capture_output=True,
        text=True,
        timeout=WAIT_TIMEOUT_S,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def begin(node: Node, program: Sequence[str], *words: str) -> "subprocess.Popen[str]":
    """A command of either version on a node."""
    return subprocess.Popen(
        [*program, *words],
        env=node.places(),
        cwd=PROJECT,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        process_group=node._group.id,
    )


def end(process: "subprocess.Popen[str]") -> tuple[int, str]:
    """Its exit code and all that it said."""
    output, complaint = process.communicate(timeout=WAIT_TIMEOUT_S)
    return process.returncode, output + complaint


def do(node: Node, program: Sequence[str], *words: str) -> str:
    """What a command says that must end well."""
    code, said = end(begin(node, program, *words))
    assert code == 0, f"{words}: {said}"
    return said


def test_every_command_and_option_is_still_there(surfaces: tuple[dict[str, Any], dict[str, Any]]) -> None:
    """All that `--help` shows."""
    was, now = (surface["options"] for surface in surfaces)
    lost = {name: set(options) - set(now.get(name, ())) for name, options in was.items()}
    assert was.keys() <= now.keys()
    assert not any(lost.values()), lost


def test_every_name_of_the_library_takes_what_it_took(
    surfaces: tuple[dict[str, Any], dict[str, Any]],
) -> None:
    """By the names that callers give."""
    was, now = (surface["library"] for surface in surfaces)
    lost = {name: set(taken) - set(now.get(name, ())) for name, taken in was.items()}
    assert was.keys() <= now.keys()
    assert not any(lost.values()), lost


@pytest.mark.parametrize("environment", [{}, ENVIRONMENT], ids=["file", "environment"])
def test_a_released_configuration_means_the_same(
    release: Release, tmp_path: Path, environment: dict[str, str]
) -> None:
    """Every key and every variable is known, and has the effect that it had."""
    file, secret = tmp_path / "leader.toml", tmp_path / "secret"
    for password in (secret, tmp_path / "secret.new"):
        password.write_text("secret")
    file.write_text(CONFIGURATION.format(file=secret))
    said = {name: value.format(file=secret) for name, value in environment.items()}
    show = ("config", "show", "--config", str(file))
    was = tomllib.loads(output_of([*release.command, *show], **said))
    now = tomllib.loads(output_of([*TODAY, *show], PYTHONPATH=str(PROJECT), **said))
    assert merged(now, was) == now


@pytest.mark.slow
@pytest.mark.parametrize("commit", RELEASES_WITH_RECORDS)
def test_later_configuration_keys_mean_the_same(commit: str, tmp_path: Path) -> None:
    """The first release rejects these keys."""
    file = tmp_path / "leader.toml"
    file.write_text(LATER_CONFIGURATION.format(certificate=SAMPLES / commit / "setup/server.pem"))
    show = ("config", "show", "--config", str(file))
    was = tomllib.loads(output_of([*install_release(tmp_path, commit).command, *show]))
    now = tomllib.loads(output_of([*TODAY, *show], PYTHONPATH=str(PROJECT)))
    assert merged(now, was) == now
    assert now["jobs"]["users"] == ["nobody"]


def merged(base: dict[str, Any], over: dict[str, Any]) -> dict[str, Any]:
    """The base, with all that the other one says."""
    return base | {
        key: merged(base.get(key, {}), value) if isinstance(value, dict) else value
        for key, value in over.items()
    }


def test_agents_take_the_places_of_released_ones(release: Release, cluster: Cluster) -> None:
    """One by one, with all that those kept, and never two leaders, whatever is asked meanwhile."""
    first, second, last = cluster.nodes.values()
    fence = str(cluster.directory / "fence")
    term = let_released_commands_write(release, cluster, first, fence)
    with LeaderMonitor(cluster.nodes.values()) as watch:
        for node in (first, second):
            replace(node, watch)
            cluster.wait_for_leader()
            start_jobs_by_both_versions(release, cluster, f"beside-{node}")
        hand_over(cluster, last, watch)
        with cluster.alone(last):
            upgrade_in_place(last)
    see_what_was_kept(release, last, first, term)
    assert end(begin(last, TODAY, "fence", fence, "--term", str(term - 1), "--", "true"))[0] == 1
    do(last, TODAY, "fence", fence, "--term", str(term), "--", "true")


def test_commands_and_agents_of_both_versions_understand_each_other(
    release: Release, cluster: Cluster
) -> None:
    """The same exit codes, routes and library, whichever of the two is older."""
    leader = cluster.settle()
    released, todays = cluster.others(leader)
    assert todays.stop() == 0
    todays.program = TODAY
    todays.start()
    do(leader, TODAY, "once", "report", "--", "true")
    for node, command in ((todays, release.command), (released, TODAY)):
        said = {words: end(begin(node, command, *words)) for words in EXIT_CODES}
        assert {words: code for words, (code, _) in said.items()} == EXIT_CODES, said
    assert {path: todays.get(path) for path in ROUTES} == ROUTES
    for node, python, library in ((leader, TODAY[0], PROJECT), (todays, release.python, release.library)):
        told = output_of([python, "-c", LIBRARY], **node.places() | {"PYTHONPATH": str(library)})
        assert told.split() == [str(node is leader), str(term_of(leader)), node.name]


def let_released_commands_write(release: Release, cluster: Cluster, paused: Node, fence: str) -> int:
    """A run, a pause, a hand-over and the file of a fence; the term in that."""
    leader = cluster.settle()
    do(leader, release.command, "once", "written", "--", "true")
    do(paused, release.command, "pause", "--reason", "for the upgrade")
    leader = cluster.wait_for_leader(other_than=paused)
    term = term_of(leader)
    do(leader, release.command, "fence", fence, "--term", str(term), "--", "true")
    return term


def replace(node: Node, watch: LeaderMonitor) -> None:
    """End a released agent, and start one of today on what it left."""
    if node.leads():
        watch.hands_over(node)
    assert node.stop() == 0
    node.program = TODAY
    node.start()


def start_jobs_by_both_versions(release: Release, cluster: Cluster, job: str) -> None:
    """Of the calls of `leader once` at one tick, on all nodes by both versions, one starts the job."""
    words = ("once", job, "--skipped-exit", str(SKIPPED), "--", "echo", "ran")
    calls = [begin(node, by, *words) for node in cluster.nodes.values() for by in (release.command, TODAY)]
    assert sorted(end(call) for call in calls) == [(0, "ran\n"), *[(SKIPPED, "")] * (len(calls) - 1)]


def hand_over(cluster: Cluster, heir: Node, watch: LeaderMonitor) -> None:
    """Let that node lead, if it does not."""
    leader = cluster.settle()
    if leader is not heir:
        watch.hands_over(leader)
        do(leader, TODAY, "step-down", "--to", heir.name)
        until(heir.leads, f"{heir} leads")


def upgrade_in_place(node: Node) -> None:
    """Replace the files under a leading agent and its jobs, then reload: the term and the jobs survive."""
    term = term_of(node)
    package = Path(node.environment["PYTHONPATH"])
    finish = package.parent
    script = ("sh", "-c", 'echo started; until [ -e "$0" ]; do sleep 0.1; done; echo finished')
    lease_bound = {"service": ("run",), "guarded": ("once", "guarded", "--stop-on-loss")}
    jobs = {
        name: begin(node, node.program, *command, "--", *script, str(finish / name))
        for name, command in {"plain": ("once", "plain"), **lease_bound}.items()
    }
    assert {job.stdout.readline() for job in jobs.values()} == {"started\n"}

    package.unlink()
    package.symlink_to(PROJECT)
    for route in LAZY_ROUTES:
        with suppress(ConnectionResetError):  # the old agent closes the connection if the import fails
            node.get(route)
    assert node.leads()
    do(node, TODAY, "once", "before-reload", "--", "true")
    findings = end(begin(node, TODAY, "doctor", "--json"))[1]
    assert "agent-version" in findings
    for name in lease_bound:  # these must stop if a reload outlasts the lease, so they finish first
        (finish / name).touch()
        assert end(jobs[name]) == (0, "finished\n")

    node.reload()
    until(node.leads, "the agent resumes its lease")
    assert (term_of(node), node.status()["version"]) == (term, __version__)
    assert {node.get(route) for route in LAZY_ROUTES} == {200}
    (finish / "plain").touch()
    assert end(jobs["plain"]) == (0, "finished\n")
    node.program = TODAY


def see_what_was_kept(release: Release, leader: Node, paused: Node, term: int) -> None:
    """The JSON has the form that was released, and tells of what the released version did."""
    told = {
        command: json.loads(do(leader, TODAY, command, "--json")) for command in ("status", "history", "jobs")
    }
    for command, document in told.items():
        release.check_schema(document, command)
    assert term in [leadership["term"] for leadership in told["history"]["leaderships"]]
    jobs = {entry["job"]: [run["state"] for run in entry["runs"]] for entry in told["jobs"]["jobs"]}
    assert jobs["written"] == ["done"]
    assert paused.status()["pause"]["reason"] == "for the upgrade"
