"""The screenshots of `leader status`, `top`, `demo` and the web page, from real runs.

    python -m tests.pictures [cluster] [demo]

`make pictures` regenerates them in leader/manual/pictures, in about six minutes. It needs root, cron and
Chromium. Each node has its own cron daemon and crontabs, in private namespaces. Rich renders the terminal
output as SVG, and its remote font is removed.
"""

import asyncio
import io
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace

from rich.console import Console, RenderableType
from rich.text import Text

from leader.base import clock
from leader.cli.demo import running_cluster
from leader.cli.top import DashboardSocketClient
from leader.demo.chapters import wait_for_runs
from leader.demo.live import DemoChapterRunner, DemoEventLog
from leader.demo.stage import KILLED
from leader.tui.demo import render_frame
from leader.tui.top.app import TopApp
from tests.e2e.daily_jobs import LAUNCHER
from tests.e2e.terminal import on_terminal
from tests.pictures_page import page_as_svg
from tests.support.agents import PROJECT, Cluster, Settings, quorum_of, short_directory
from tests.support.browser import browser
from tests.support.cron_cluster import MINUTE_S, CronCluster
from tests.support.node import CLUSTER, Node
from tests.support.polling import eventually, until
from tests.support.ports import free_port

PICTURES = PROJECT / "leader" / "manual" / "pictures"
WIDTH, DEMO_WIDTH, PAGE_WIDTH_PX = 100, 84, 1120
TOP_SIZE = (120, 28)
CRONTAB = """\
SHELL=/usr/bin/leader-once
* * * * *    root  LEADER_JOB=send-mail LEADER_OVERLAP=skip sleep 2
* * * * *    root  LEADER_JOB=sync-orders LEADER_OVERLAP=skip sleep 7
*/2 * * * *  root  LEADER_JOB=refresh-cache LEADER_CATCH_UP=1h sleep 4
"""
ALERTS = "[jobs]\non_trouble = ['logger \"$LEADER_SUMMARY\"']\n"
MINUTES_PER_LEADER = 2
DEMO_TIMEOUT_S = 120
NAMES = ("redis-1", "redis-2", "redis-3")
FONT = re.compile(r"@font-face \{.*?\}\s*", re.DOTALL)
FAMILY = "ui-monospace, Menlo, Consolas, 'DejaVu Sans Mono', monospace"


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


class ScreenshotCluster(CronCluster):
    """Nodes with real cron daemons, whose clocks agree with the Redis servers' clocks."""

    def boot(self, ports: dict[str, int]) -> None:
        """Start one node for each name, with its web page on the given port."""
        self._ahead_s = 0
        for name, port in ports.items():
            node = self.add(name, replace(self.settings, more=f'{ALERTS}[api]\nlisten = "127.0.0.1:{port}"'))
            node.write_crontab(CRONTAB)
            node.write_crontab(LAUNCHER, "leader-catch-up")
            node.start_cron()
        Cluster.__enter__(self)


@contextmanager
def cluster_with_history() -> Iterator[tuple[Node, str]]:
    """Let cron run the jobs before and after a hand-over, and yield the leader and its page's URL."""
    ports = {f"web-{number}": free_port() for number in (1, 2, 3)}
    with (
        quorum_of(3) as quorum,
        short_directory() as directory,
        ScreenshotCluster(directory, ScreenshotSettings(quorum.urls, lease="10s"), quorum) as cluster,
    ):
        cluster.boot(ports)
        cluster.wait_for_leader()
        last_minute = cluster.next_minute() + MINUTES_PER_LEADER - 1
        cluster.sleep_until(last_minute, MINUTE_S / 3)
        assert cluster.wait_for_leader().run("step-down").code == 0
        cluster.sleep_until(last_minute + MINUTES_PER_LEADER, MINUTE_S / 3)
        leader = cluster.wait_for_leader()
        health = leader.run("health")
        assert health.code == 0, health.output
        yield leader, f"http://127.0.0.1:{ports[leader.name]}/"


def draw_status(node: Node) -> str:
    """Capture the terminal output of `leader status` as SVG."""
    command = node.command("status")
    with on_terminal(command, node.base_environment() | {"TERM": "xterm-256color"}) as terminal:
        assert terminal.ends() == 0
        printed = terminal.output.replace("\r", "")
    return picture(Text.from_ansi(f"$ leader status\n{printed.rstrip()}"), "leader status")


async def draw_top(node: Node) -> str:
    """Capture the screen of `leader top` as SVG."""
    app = TopApp(DashboardSocketClient(str(node.socket), 1.0), clock.now_ns)
    async with app.run_test(size=TOP_SIZE) as pilot:
        await eventually(lambda: app.state.history.leaderships and app.state.jobs and app.state.job_status)
        await pilot.pause()
        return without_font(app.export_screenshot(title="leader top"))


def draw_demo() -> str:
    """Capture the live display of `leader demo` after a crash of the leader, while a Redis server is down."""
    events = DemoEventLog()
    with running_cluster(events.log) as cluster, DemoChapterRunner(cluster, events) as runner:
        until(lambda: KILLED in cluster.states.values(), "a server is killed", DEMO_TIMEOUT_S)
        first = cluster.crontab.started
        until(lambda: cluster.crontab.finished > first, "a run is due")
        wait_for_runs(cluster, range(cluster.crontab.finished))
        frame = runner.frame()
        assert not runner.outcome.failures, runner.outcome.failures
        return picture(render_frame(frame), "leader demo", DEMO_WIDTH)


def main() -> None:
    """Generate the screenshots that the arguments select, or all of them."""
    parts = sys.argv[1:] or ["cluster", "demo"]
    if "cluster" in parts:
        with cluster_with_history() as (leader, url), browser() as page:
            (PICTURES / "status.svg").write_text(draw_status(leader))
            (PICTURES / "top.svg").write_text(asyncio.run(draw_top(leader)))
            (PICTURES / "page.svg").write_text(page_as_svg(page, url, PAGE_WIDTH_PX))
    if "demo" in parts:
        (PICTURES / "demo.svg").write_text(draw_demo())


if __name__ == "__main__":
    main()
