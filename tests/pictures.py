"""The README's terminal screenshots of `leader status`, `top` and `demo`, from real runs.

`make pictures` regenerates them in leader/manual/pictures, using an embedded quorum. Rich renders the
programs' output as SVG, and its remote font is removed. Needs root and cron, which runs in private namespaces
that hide this machine's crontabs.
"""

import asyncio
import io
import json
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from rich.console import Console, RenderableType
from rich.text import Text

from leader.base import clock
from leader.cli.demo import running_cluster
from leader.cli.top import DashboardSocketClient
from leader.demo.live import DemoChapterRunner, DemoEventLog
from leader.tui.demo import render_frame
from leader.tui.top.app import TopApp
from tests.e2e.terminal import on_terminal
from tests.support.agents import PROJECT, Cluster, Settings, quorum_of, short_directory
from tests.support.example_jobs import CRONTAB, install_crontab
from tests.support.inventories import inventory_of
from tests.support.node import CLUSTER, Node
from tests.support.polling import eventually, until

PICTURES = PROJECT / "leader" / "manual" / "pictures"
WIDTH = 100
TOP_SIZE = (120, 28)
ELECTIONS = ("default", "mail")
JOBS = ("invoices", "report", "db-backup")
START_CRON = """\
for directory in /etc/cron.d /var/spool/cron /run; do mount -t tmpfs tmpfs "$directory"; done
mount --bind /dev/null /etc/crontab
/usr/sbin/cron
"$@"
"""
NAMES = ("redis-1", "redis-2", "redis-3")
FONT = re.compile(r"@font-face \{.*?\}\s*", re.DOTALL)
FAMILY = "ui-monospace, Menlo, Consolas, 'DejaVu Sans Mono', monospace"
RUNS = 6
FAIL_OVERS = 3
"""The number of demo failovers before the screenshot."""


@dataclass(frozen=True, slots=True)
class ScreenshotSettings(Settings):
    """Settings for a cluster called prod, with named instances to hide their socket paths."""

    def text(self, node: str) -> str:
        """Return this node's configuration file."""
        return Settings.text(self, node).replace(f'cluster = "{CLUSTER}"', 'cluster = "prod"')

    def _list_and_lease(self) -> str:
        pairs = (f'{name} = "{url}"' for name, url in zip(NAMES, self.urls, strict=True))
        return f'lease = "{self.lease}"\ninstances = {{ {", ".join(pairs)} }}'


def picture(drawn: RenderableType, title: str, width: int = WIDTH) -> str:
    """Render content as an SVG image of a terminal."""
    console = Console(
        width=width, file=io.StringIO(), force_terminal=True, color_system="truecolor", record=True
    )
    console.print(drawn)
    return without_font(console.export_svg(title=title, unique_id=title.replace(" ", "-")))


def without_font(svg: str) -> str:
    """Replace the SVG's remote font with local fonts, and preserve whitespace."""
    plain = FONT.sub("", svg).replace("Fira Code, monospace", FAMILY)
    return plain.replace("<svg ", '<svg xml:space="preserve" ', 1)


@contextmanager
def nodes() -> Iterator[list[Node]]:
    """Yield three nodes, leader first, of a cluster with several elections and completed jobs."""
    with quorum_of(3) as quorum, short_directory() as directory:
        settings = ScreenshotSettings(quorum.urls, lease="10s", elections=dict.fromkeys(ELECTIONS, 100))
        with Cluster(directory, settings, "") as cluster:
            found = [cluster.add(f"web-{number}") for number in (1, 2, 3)]
            for node in found:
                install_crontab(node, "".join(CRONTAB.splitlines(keepends=True)[:4]))
                node.start(wait=False)
            until(lambda: _all_led(found), "each election has its leader")
            leader = next(node for node in found if node.leads())
            inventory_of(leader)
            for job in JOBS:
                assert leader.run("once", job, "--", "true").code == 0
            until(lambda: _elections_with_leader(leader) == set(ELECTIONS), "it is seen who leads")
            yield sorted(found, key=lambda node: node is not leader)


def _all_led(found: list[Node]) -> bool:
    """Return whether each election has a leader."""
    return all(any(node.leads(election) for node in found) for election in ELECTIONS)


def _elections_with_leader(node: Node) -> set[str]:
    """Return the elections that have a leader according to the node registry."""
    roles = (seen["roles"].items() for seen in node.status()["nodes"])
    return {election for pairs in roles for election, role in pairs if role == "holder"}


def draw_status(node: Node) -> str:
    """Capture the terminal output of `leader status` as SVG."""
    command = node.command("status")
    with on_terminal(command, node.base_environment() | {"TERM": "xterm-256color"}) as terminal:
        assert terminal.ends() == 0
        printed = terminal.output.replace("\r", "")
    return picture(Text.from_ansi(f"$ leader status\n{printed.rstrip()}"), "leader status")


def make_history(node: Node, others: list[Node]) -> None:
    """Run the jobs several times, hand an election over, disable one job and let another fail."""
    for job in JOBS:
        until(lambda job=job: _run_and_count(node, job, "true") >= RUNS, f"{job} has run some times")
    assert next(each for each in (node, *others) if each.leads("mail")).run("step-down", "mail").code == 0
    assert node.run("job", "disable", JOBS[0]).code == 0
    ran = _run_and_count(node, JOBS[-1], "false")
    until(lambda: _run_and_count(node, JOBS[-1], "false") > ran, "a job has failed")


def _run_and_count(node: Node, job: str, command: str) -> int:
    """Run a job once more, and return its number of recorded runs."""
    node.run("once", job, "--gap", "0s", "--", command)
    return len(json.loads(node.run("jobs", job, "--json").output)["runs"])


async def draw_top(node: Node) -> str:
    """Capture the screen of `leader top` as SVG."""
    app = TopApp(DashboardSocketClient(str(node.socket), 1.0), clock.now_ns)
    async with app.run_test(size=TOP_SIZE) as pilot:
        await eventually(lambda: app.state.history.leaderships and app.state.jobs and app.state.job_status)
        await pilot.pause()
        return without_font(app.export_screenshot(title="leader top"))


def draw_demo() -> str:
    """Capture the live display of `leader demo` as SVG, partway through."""
    events = DemoEventLog()
    with running_cluster(events.log) as stage, DemoChapterRunner(stage, events) as director:
        until(
            lambda: director.chapter.endswith(": done") and _fail_overs(events) >= FAIL_OVERS, "it has played"
        )
        return picture(render_frame(director.frame()), "leader demo")


def _fail_overs(events: DemoEventLog) -> int:
    return sum("leads" in event for event in events.recent())


def main() -> None:
    """Generate all screenshots."""
    if sys.argv[1:] != ["--cron-is-running"]:
        unshare = ["unshare", "--pid", "--mount-proc", "--propagation", "private", "--kill-child"]
        program = [sys.executable, "-m", "tests.pictures", "--cron-is-running"]
        sys.exit(subprocess.call([*unshare, "sh", "-ec", START_CRON, "sh", *program]))
    PICTURES.mkdir(parents=True, exist_ok=True)
    with nodes() as (leader, *others):
        (PICTURES / "status.svg").write_text(draw_status(leader))
        make_history(leader, others)
        (PICTURES / "top.svg").write_text(asyncio.run(draw_top(leader)))
    (PICTURES / "demo.svg").write_text(draw_demo())


if __name__ == "__main__":
    main()
