"""The screens of a virtual machine as text. Cells are separated by at least two spaces."""

import asyncio
import html
import re

from leader.base import clock
from leader.cli.top import DashboardSocketClient
from leader.display.top.app import REDRAW_INTERVAL_S, TopApp
from tests.unit.display.fakes import screen
from tests.virtual.harness.process import block_on


def top_screens(machine, size: tuple[int, int], keys: str = "") -> list[str]:
    """Return the first screen of `leader top`, and the screen after each key."""

    async def watch() -> list[str]:
        app = TopApp(DashboardSocketClient(str(machine.socket), 1.0), clock.now_ns, clock.wall_ms)
        screens = []
        async with app.run_test(size=size) as pilot:
            for key in ("", *keys):
                if key:
                    app.simulate_key(key)
                await asyncio.sleep(2 * REDRAW_INTERVAL_S)
                screens.append(screen(pilot))
        return screens

    return machine.call(lambda: block_on(watch()))


def command_screen(machine, command: str) -> str:
    """Return what a command prints on a terminal, whatever its exit code."""
    return machine.run(f"sh -c 'TERM=dumb COLUMNS=160 leader {command}'").output


def page_screen(machine) -> str:
    """Return the text of the web page, with a line for each row, heading and badge."""
    status, page = machine.request("/")
    assert status == 200
    body = re.sub(r"(?s)<(style|script)\b.*?</\1>", "", page)
    body = re.sub(r'</(tr|h\d|p|dt|dd|li|div)>|<span class="badge[^>]*>', "\n", body)
    return html.unescape(re.sub(r"<[^>]*>", "", re.sub(r"</t[dh]>", "  ", body)))


def rows(text: str) -> list[list[str]]:
    """Split a screen into rows of cells. Panels that stand side by side give a row each."""
    return [re.split(r"\s{2,}", part.strip()) for part in re.split(r"[│\n]", text) if part.strip()]
