"""Render the Markdown reference of all commands, options, exit codes and configuration keys.

It uses the same declarations as the man pages. A test checks that the copy in the guide is current.
"""

import re
from collections.abc import Iterable, Iterator

from leader.cli.app import DURATIONS
from leader.config.keys import SECTIONS, ConfigKeyDoc, ConfigSectionDoc
from leader.manual.pages import CHAPTERS
from leader.manual.tree import CommandSpec

NAME = "reference.md"
_MAN_PAGE = re.compile(r"`?(leader[\w-]*)\(1\)`?|leader\.toml\(5\)")
"""Matches a reference to a man page whose content is also on this page."""
INTRODUCTION = f"""\
# Reference

Every command, exit code and configuration key, as in the man pages (`make man`).
`make reference` writes this page.

[Commands](#commands) · [Exit codes](#exit-codes) · [Words](#words) · [Environment](#environment) ·
[Configuration](#configuration)

{DURATIONS}
"""

CONFIGURATION = """\
## Configuration

`/etc/leader/leader.toml`, or what `LEADER_CONFIG` names.
[More on elections, hooks, fitness, the watchdog and secrets](../configuration.md).
"""


def reference(tree: CommandSpec) -> dict[str, str]:
    """Return the reference page, keyed by its file name."""
    chapter = (CHAPTERS / "leader.md").read_text(encoding="utf-8")
    parts = [
        INTRODUCTION,
        _table_of_commands(tree),
        *(_command(one) for one in tree.commands),
        f"## Exit codes\n\n{_section(chapter, 'Exit status')}",
        *(f"## {title}\n\n{_section(chapter, title)}" for title in ("Words", "Environment")),
        CONFIGURATION,
        *map(_configuration, SECTIONS),
    ]
    return {NAME: _MAN_PAGE.sub(_link, "\n".join(parts))}


def _link(found: re.Match[str]) -> str:
    """Turn a man page reference into a link within this page."""
    command = found[1]
    return f"[`{command.replace('-', ' ', 1)}`](#{command})" if command else "[leader.toml](#configuration)"


def _table_of_commands(tree: CommandSpec) -> str:
    rows = [(f"[`{' '.join(one.path)}`](#{'-'.join(one.path)})", one.summary) for one in tree.commands]
    return f"## Commands\n\n{_table(('command', 'does'), rows)}"


def _command(command: CommandSpec) -> str:
    """Render a command's help, its specific exit codes and a link to its chapter."""
    name = command.name
    lines = [f"### {' '.join(command.path)}", "", *_help(command)]
    for inner in command.commands:
        lines += [f"**`{' '.join(inner.path)}`**", "", *_help(inner)]
    file = CHAPTERS / f"{name}.md"
    if file.exists():
        text = file.read_text(encoding="utf-8")
        if "## Exit status" in text:
            lines += ["Exit codes:", "", _section(text, "Exit status")]
        titles = [title for title in re.findall(r"^## (.*)$", text, re.MULTILINE) if title != "Exit status"]
        if titles:
            lines += [f"More: [{', '.join(titles)}](../{name}.md)", ""]
    return "\n".join(lines)


def _help(command: CommandSpec) -> Iterator[str]:
    for paragraph in command.paragraphs:
        yield from (paragraph, "")
    rows = [
        (f"`{one.metavar}`", one.help, "required" if one.is_required else one.default)
        for one in command.arguments
    ]
    rows += [
        (f"`{', '.join(one.names)}{' ' * bool(one.metavar)}{one.metavar}`", one.help, one.default)
        for one in command.options
        if "--help" not in one.names
    ]
    if rows:
        yield _table(("argument or option", "meaning", "default"), rows)


def _section(chapter: str, title: str) -> str:
    """Return the text under one heading of a chapter."""
    _, _, text = chapter.partition(f"## {title}\n\n")
    return text.partition("\n## ")[0].rstrip() + "\n"


def _configuration(section: ConfigSectionDoc) -> str:
    title = f"### [{section.name}]" if section.name else "### Outside any table"
    text = f"{section.text}\n\n" if section.text else ""
    return f"{title}\n\n{text}{_table(('key', 'takes', 'default', 'meaning'), map(_key, section.keys))}"


def _key(key: ConfigKeyDoc) -> tuple[str, ...]:
    variable = f" `{key.variable}` wins over it." if key.variable else ""
    return f"`{key.name}`", key.takes, key.default or "required", f"{key.text}{variable}"


def _table(head: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> str:
    """Render a Markdown table, escaping `|` in cells."""
    cells = [[cell.replace("|", "\\|") for cell in row] for row in rows]
    return "".join(f"| {' | '.join(row)} |\n" for row in (head, ["---"] * len(head), *cells))
