"""HTML elements and tables. All text and attribute values are escaped here, unless they are `Html`."""

from collections.abc import Iterable, Sequence

from leader.display.job_list import run_mark
from leader.display.table import EMPTY_VALUE, StyledText, TableData
from leader.model.runs import ENDED


class Html(str):
    """Markup that is safe to send, and is not escaped again."""

    __slots__ = ()


def escape(text: str) -> str:
    """Escape text for an element's content or a double-quoted attribute."""
    # The standard `html` module would load its table of all entities into the agent.
    return text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;").replace('"', "&quot;")


def join(parts: Iterable[str]) -> Html:
    """Concatenate markup and text."""
    return Html("".join([part if isinstance(part, Html) else escape(part) for part in parts]))


def start_tag(tag: str, **attributes: object) -> Html:
    """Return a start tag without its empty attributes. `class_` is written `class`, `data_x` as `data-x`."""
    pairs = [
        f' {name.rstrip("_").replace("_", "-")}="{escape(str(value))}"'
        for name, value in attributes.items()
        if value != ""
    ]
    return Html(f"<{tag}{''.join(pairs)}>")


def element(tag: str, *children: str, **attributes: object) -> Html:
    """Return an element with its children and attributes."""
    return Html(f"{start_tag(tag, **attributes)}{join(children)}</{tag}>")


def styled(tag: str, text: StyledText) -> Html:
    """Return an element whose classes are the words of the text's terminal style."""
    return element(tag, text.text, class_=text.style)


def mark_style(state: str) -> str:
    """Return the classes of a run's state. An ended run is blue: it has run, but may not have succeeded."""
    return "blue" if state == ENDED else run_mark(state).style


def badge(text: StyledText) -> Html:
    """Return text on a background of its own colour."""
    return element("span", text.text, class_=f"badge {text.style}".rstrip())


def remedy(text: str) -> Html:
    """Return the paragraph that says what to do about a problem; nothing if that is unknown."""
    return element("p", element("b", "Do"), " ", element("code", text), class_="remedy") if text else Html()


def unbroken_words(text: str) -> Html:
    """Return text whose dates and names do not wrap at a hyphen, unless they are wider than the line."""
    words = [
        element("span", word, class_="word") if "-" in word else escape(word) for word in text.split(" ")
    ]
    return Html(" ".join(words))


def legend(entries: Iterable[str]) -> Html:
    """Return a legend that wraps only between its entries."""
    return element("div", *(element("span", entry) for entry in entries), class_="inline-list dim")


def table(name: str, titles: Sequence[str], rows: Sequence[Sequence[StyledText | Html]]) -> Html:
    """Return a table with the class `name`, without the columns that are empty in every row.

    Each cell repeats its column's title, for the phone layout and for the style sheet.
    """
    used = [index for index in range(len(titles)) if any(_has_value(row[index]) for row in rows)]
    header = [element("th", titles[index], scope="col", data_title=titles[index]) for index in used]
    body = [element("tr", *[_cell(titles[index], row[index]) for index in used]) for row in rows]
    return element("table", element("thead", element("tr", *header)), element("tbody", *body), class_=name)


def _has_value(content: StyledText | Html) -> bool:
    return isinstance(content, Html) or content.text != EMPTY_VALUE


def _cell(title: str, content: StyledText | Html) -> Html:
    if isinstance(content, Html):
        return element("td", content, data_title=title)
    style = "empty" if content.text == EMPTY_VALUE else content.style
    return element("td", content.text, class_=style, data_title=title)


def table_section(title: str, data: TableData, name: str = "") -> Html:
    """Return a heading and a terminal table; nothing if it has no rows."""
    if not data.rows:
        return Html()
    has_notes = data.columns[-1].is_note and any(_has_value(row[-1]) for row in data.rows)
    titles = [column.title.capitalize() for column in data.columns]
    return join([element("h2", title), table("notes" if has_notes else name, titles, data.rows)])
