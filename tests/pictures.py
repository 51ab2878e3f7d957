"""The screenshots of `leader status`, `top` and the web page, from a real run.

`make pictures` regenerates them in leader/manual/pictures, in about seven minutes. It needs root, cron and
Chromium. Each node has its own cron daemon and crontabs, in private namespaces. Rich renders the terminal
output as SVG, and its remote font is removed.
"""

import io
import re
import shlex
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace

from rich.console import Console, Group, RenderableType
from rich.rule import Rule
from rich.text import Text

from leader.base import clock
from leader.cli.top import DashboardSocketClient
from leader.display.top.app import TopApp
from tests.e2e.daily_jobs import LAUNCHER
from tests.e2e.terminal import on_terminal
from tests.pictures_page import page_as_svg
from tests.support.agents import PROJECT, Cluster, Settings, quorum_of, short_directory
from tests.support.browser import browser
from tests.support.cron_cluster import MINUTE_S, CronCluster, CronNode
from tests.support.node import CLUSTER, Node
from tests.support.polling import eventually, until
from tests.support.ports import free_port

PICTURES = PROJECT / "leader" / "manual" / "pictures"
WIDTH, PAGE_WIDTH_PX = 106, 1120
TOP_SIZE = (120, 31)
CRONTAB = """\
SHELL=/usr/bin/leader-once
* * * * *    root  LEADER_JOB=send-mail LEADER_OVERLAP=skip mailer --flush
*/2 * * * *  root  LEADER_JOB=report LEADER_CATCH_UP=1h make-report --pdf
"""
IS_LEADER_CRONTAB = """\
* * * * *    root  leader is-leader && refresh-cache
* * * * *    root  leader is-leader && python manage.py sync_orders
15 3 * * *   root  leader is-leader && python manage.py clearsessions
*/2 * * * *  root  leader is-leader && pg_dump shop | gzip | upload
"""
FAILING_CRONTAB = """\
SHELL=/usr/bin/leader-once
{minute} {hour} * * *  root  LEADER_JOB=backup upload-dumps
"""
PROGRAMS = {
    "mailer": "sleep 2",
    "make-report": "sleep 4",
    "refresh-cache": "sleep 0.4",
    "python": "sleep 7",
    "pg_dump": "sleep 12",
    "upload": "cat > /dev/null",
    "upload-dumps": "sleep 3; echo no space left; exit 2",
}
"""The scripts that the crontabs call. They exist only in the nodes' namespaces."""
ALERTS = """\
[jobs]
keep_output = true
on_trouble = ['printf "%s\\n" "$LEADER_SUMMARY" "$LEADER_TEXT" >> {file}']
"""
ALERT_TIMEOUT_S = 240
MINUTES_PER_LEADER = 2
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


def picture(drawn: RenderableType, title: str) -> str:
    """Render content as an SVG image of a terminal."""
    console = Console(
        width=WIDTH, file=io.StringIO(), force_terminal=True, color_system="truecolor", record=True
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
        alerts = ALERTS.format(file=self.directory / "alerts")
        for name, port in ports.items():
            node = self.add(name, replace(self.settings, more=f'{alerts}[api]\nlisten = "127.0.0.1:{port}"'))
            for program, script in PROGRAMS.items():
                (file := node.machine.directory / "bin" / program).write_text(f"#!/bin/sh\n{script}\n")
                file.chmod(0o755)
            node.write_crontab(CRONTAB)
            node.write_crontab(IS_LEADER_CRONTAB, "app")
            node.write_crontab(LAUNCHER, "leader-catch-up")
            node.start_cron()
        Cluster.__enter__(self)

    def fail_a_job(self) -> str:
        """Add a daily job that fails in the next minute, and return the alert that is sent for it."""
        due = time.localtime(self.next_minute() * MINUTE_S)
        for node in self.nodes.values():
            node.write_crontab(FAILING_CRONTAB.format(minute=due.tm_min, hour=due.tm_hour), "db")
        file = self.directory / "alerts"
        return until(lambda: file.exists() and file.read_text(), "the alert is sent", ALERT_TIMEOUT_S)


@contextmanager
def cluster_with_history(ports: dict[str, int]) -> Iterator[ScreenshotCluster]:
    """Let cron run the jobs before and after a hand-over, and yield the healthy cluster."""
    with (
        quorum_of(3) as quorum,
        short_directory() as directory,
        ScreenshotCluster(directory, ScreenshotSettings(quorum.urls, lease="5s"), quorum) as cluster,
    ):
        cluster.boot(ports)
        cluster.wait_for_leader()
        last_minute = cluster.next_minute() + MINUTES_PER_LEADER - 1
        cluster.sleep_until(last_minute, MINUTE_S / 3)
        assert cluster.wait_for_leader().run("step-down").code == 0
        cluster.sleep_until(last_minute + MINUTES_PER_LEADER, MINUTE_S / 3)
        health = cluster.wait_for_leader().run("health")
        assert health.code == 0, health.output
        yield cluster


def draw_status(node: Node, alert: str) -> str:
    """Capture the terminal output of `leader status` as SVG, with the alert's summary and text below it."""
    command = node.command("status")
    with on_terminal(command, node.base_environment() | {"TERM": "xterm-256color"}) as terminal:
        terminal.ends()
        printed = terminal.output.replace("\r", "")
    summary, _, text = alert.strip().partition("\n")
    status = Text.from_ansi(f"$ leader status\n{printed.rstrip()}")
    heading = Rule("The alert that was sent", align="left", style="dim")
    return picture(Group(status, "", heading, Text(summary, "bold"), Text(text)), "leader status")


def draw_top(node: CronNode) -> str:
    """Capture the screen of `leader top` as SVG. Only a process on the node can read its commands."""
    code = "import asyncio, tests.pictures as it; print(asyncio.run(it.capture_top()), end='')"
    drawn = node.shell(f"cd {PROJECT} && {shlex.join([sys.executable, '-c', code])}")
    assert drawn.code == 0, drawn.stderr
    return drawn.output


async def capture_top() -> str:
    """Run `leader top` against the default socket, and return its screen."""
    app = TopApp(DashboardSocketClient("/run/leader/leader.sock", 1.0), clock.now_ns)
    async with app.run_test(size=TOP_SIZE) as pilot:
        await eventually(lambda: (data := app.state.data) and data.history.leaderships and data.safeguards)
        await pilot.pause()
        return without_font(app.export_screenshot(title="leader top"))


def main() -> None:
    """Generate the screenshots."""
    ports = {f"web{number}": free_port() for number in (1, 2, 3)}
    with cluster_with_history(ports) as cluster:
        leader = cluster.wait_for_leader()
        (PICTURES / "top.svg").write_text(draw_top(leader))
        with browser() as page:
            url = f"http://127.0.0.1:{ports[leader.name]}/"
            (PICTURES / "page.svg").write_text(page_as_svg(page, url, PAGE_WIDTH_PX))
        alert = cluster.fail_a_job()
        (PICTURES / "status.svg").write_text(draw_status(leader, alert))


if __name__ == "__main__":
    main()
