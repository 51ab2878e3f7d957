"""Example data for the web page, and a parser for its HTML."""

from dataclasses import dataclass, field, replace
from html.parser import HTMLParser

from leader.base.snapshot import LeadershipHistoryView
from leader.display.screen_data import ScreenData
from leader.display.top.model import DashboardData
from leader.display.web.model import WebPageQuery
from leader.display.web.page import write_page
from tests.support.derived import report_from_status
from tests.unit.display.examples import (
    HEALTHY,
    PAST,
)
from tests.unit.display.fakes import WALL_MS
from tests.unit.display.job_examples import JOBS, PROBLEMS, SCHEDULED

DATA = ScreenData(HEALTHY, PROBLEMS, jobs=JOBS, history=LeadershipHistoryView(PAST, ()))
MANY_JOBS = replace(JOBS, jobs=tuple(replace(SCHEDULED, job=f"job-{n:03}") for n in range(250)))


@dataclass
class Element:
    """A parsed element with all the text inside it, and its descendants."""

    tag: str
    attributes: dict[str, str | None]
    text: str = ""
    descendants: list[Element] = field(default_factory=list)

    def find(self, tag: str) -> list[Element]:
        """Return the descendants with this tag."""
        return [each for each in self.descendants if each.tag == tag]

    def texts(self, tag: str) -> list[str]:
        """Return the texts of the descendants with this tag."""
        return [each.text for each in self.find(tag)]

    def rows(self) -> list[dict[str, str]]:
        """Return the rows of the first table, as texts by column title."""
        table = self.find("table")[0]
        return [dict(zip(table.texts("th"), row.texts("td"), strict=True)) for row in table.find("tr")[1:]]

    def links(self) -> dict[str, str | None]:
        """Return the URL of each link, by its text."""
        return {link.text: link.attributes["href"] for link in self.find("a")}


class PageParser(HTMLParser):
    """Builds the tree of elements, and checks that their tags are balanced."""

    def __init__(self) -> None:
        super().__init__()
        self.open_elements = [Element("", {})]

    def handle_starttag(self, tag: str, attributes: list[tuple[str, str | None]]) -> None:
        element = Element(tag, dict(attributes))
        for parent in self.open_elements:
            parent.descendants.append(element)
        if tag not in ("meta", "input"):
            self.open_elements.append(element)

    def handle_endtag(self, tag: str) -> None:
        assert self.open_elements.pop().tag == tag

    def handle_data(self, data: str) -> None:
        for element in self.open_elements:
            element.text += data


def parse_page(data: ScreenData = DATA, **query) -> Element:
    """Render and parse a page."""
    parser = PageParser()
    parser.feed(write_page(data, WebPageQuery(**query)))
    parser.close()
    (document,) = parser.open_elements
    return document


def overview_data(view, past=PAST, offline_message="", **sections):
    """Derive the problems from a view."""
    sections |= {"history": LeadershipHistoryView(past, ()), "offline_message": offline_message}
    return DashboardData(view, report_from_status(view, view.jobs, (), WALL_MS), wall_ms=WALL_MS, **sections)
