"""The agent's status page in a real browser: it is readable, and loads no other resource."""

from collections.abc import Iterator

import pytest

from tests.e2e.timeouts import STABLE_LEASE
from tests.support.agents import Cluster, Settings, quorum_of, short_directory
from tests.support.browser import Page, browser
from tests.support.ports import free_port

pytestmark = [pytest.mark.slow, pytest.mark.needs("chromium"), pytest.mark.timeout(180)]
PROBLEM_EVENTS = (
    "Log.entryAdded",
    "Runtime.consoleAPICalled",
    "Runtime.exceptionThrown",
    "Audits.issueAdded",
)
CLIPPED_TEXTS = """
[...document.querySelectorAll("h1, h2, p, th, td")]
    .filter(one => one.scrollWidth > one.clientWidth + 1).map(one => one.textContent)
"""
"""Finds the texts that are wider than their element."""
SCROLLING_TABLES = (
    '[...document.querySelectorAll("div")].filter(one => one.scrollWidth > one.clientWidth).length'
)
FITS = "document.scrollingElement.scrollWidth <= innerWidth"
COLOURS = "getComputedStyle(document.body).color"


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    """Return the page's URL for a cluster with a successful and a failed job."""
    port = free_port()
    with quorum_of(3) as quorum, short_directory() as directory:
        settings = Settings(quorum.urls, STABLE_LEASE, more=f'[api]\nlisten = "127.0.0.1:{port}"')
        with Cluster(directory, settings, "a", quorum) as cluster:
            leader = cluster.settle()
            for job, program in (
                ("report", "true"),
                ("a-job-with-a-rather-long-name.of-64-letters", "false"),
            ):
                leader.run("once", job, "--", program)
            yield f"http://127.0.0.1:{port}/"


@pytest.fixture(scope="module")
def page() -> Iterator[Page]:
    """Run a browser."""
    with browser() as opened:
        yield opened


@pytest.mark.parametrize("width", [360, 1200])
def test_page_is_readable_on_phone_and_desktop(page: Page, url: str, width: int) -> None:
    """In light and dark mode, no text is clipped, and wide tables scroll separately."""
    colours = set()
    for scheme in ("light", "dark"):
        page.open(url, width, scheme)
        assert page.value("document.querySelectorAll('table').length") >= 5
        assert page.value(FITS)
        assert page.value(CLIPPED_TEXTS) == []
        assert bool(page.value(SCROLLING_TABLES)) is (width == 360)
        colours.add(page.value(COLOURS))
        assert [sent["request"]["url"] for sent in page.told("Network.requestWillBeSent")] == [url]
        assert [complaint for kind in PROBLEM_EVENTS for complaint in page.told(kind)] == []
    assert len(colours) == 2


def test_page_reloads_at_requested_interval(page: Page, url: str) -> None:
    """`?every=1` reloads it every second."""
    page.open(f"{url}?every=1", 1200, "light")
    page.wait_for("Page.loadEventFired", times=3)
    assert {sent["request"]["url"] for sent in page.told("Network.requestWillBeSent")} == {f"{url}?every=1"}
