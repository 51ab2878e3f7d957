"""The agent's page in a real browser: all of it can be read, and the browser loads and blocks nothing."""

from collections.abc import Iterator

import pytest

from tests.e2e.timeouts import STABLE_LEASE
from tests.support.agents import Cluster, Settings, quorum_of, short_directory
from tests.support.browser import Page, browser
from tests.support.ports import free_port

pytestmark = [pytest.mark.slow, pytest.mark.needs("chromium"), pytest.mark.timeout(120)]
COMPLAINTS = ("Log.entryAdded", "Runtime.consoleAPICalled", "Runtime.exceptionThrown", "Audits.issueAdded")
CUT = """
[...document.querySelectorAll("h1, h2, p, th, td")]
    .filter(one => one.scrollWidth > one.clientWidth + 1).map(one => one.textContent)
"""
"""Texts that are wider than their place."""
WIDE = '[...document.querySelectorAll("div")].filter(one => one.scrollWidth > one.clientWidth).length'
FITS = "document.scrollingElement.scrollWidth <= innerWidth"
COLOURS = "getComputedStyle(document.body).color"


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    """The page of a cluster whose jobs ran, failed and were missed."""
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
    """A browser."""
    with browser() as opened:
        yield opened


@pytest.mark.parametrize("width", [360, 1200])
def test_all_of_it_can_be_read(page: Page, url: str, width: int) -> None:
    """On a phone and on a screen, light and dark: no text is cut, and wide tables scroll by themselves."""
    colours = set()
    for scheme in ("light", "dark"):
        page.open(url, width, scheme)
        assert page.value("document.querySelectorAll('table').length") >= 5
        assert page.value(FITS)
        assert page.value(CUT) == []
        assert bool(page.value(WIDE)) is (width == 360)
        colours.add(page.value(COLOURS))
        assert [sent["request"]["url"] for sent in page.told("Network.requestWillBeSent")] == [url]
        assert [complaint for kind in COMPLAINTS for complaint in page.told(kind)] == []
    assert len(colours) == 2


def test_it_renews_itself_if_asked_to(page: Page, url: str) -> None:
    """Every second, say."""
    page.open(f"{url}?every=1", 1200, "light")
    page.wait_for("Page.loadEventFired", times=3)
    assert {sent["request"]["url"] for sent in page.told("Network.requestWillBeSent")} == {f"{url}?every=1"}
