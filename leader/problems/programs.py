"""Find a missing program in an alert command without running it.

A false result would warn on every node, so only programs that the shell is certain to need are checked.
"""

import os
import re
import shutil
from collections.abc import Iterator
from pathlib import PurePosixPath

from leader.base.shell_parser import ShellSyntaxError, SimpleShellCommand, parse
from leader.config.redaction import may_hold_url

DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
"""The search path of a systemd service, and of dash if `PATH` is unset. Source: systemd.exec(5)."""
ASSIGNMENT = re.compile(r"[A-Za-z_]\w*=")
"""The start of a word such as `LANG=C`, which sets a variable and is not the program."""
PROGRAM_NAME = re.compile(r"[\w.+-]{1,40}", re.ASCII)
"""A name that is short and plain enough to show in an error, such as `curl` or `notify.sh`."""
SHELL_BUILTINS = frozenset(
    re.findall(
        r"\S+",
        """
        . : [ [[ alias bg break builtin cd chdir command continue declare echo eval exec exit export false fc
        fg function getopts hash jobs kill let local printf pwd read readonly return set shift shopt source
        test time times trap true type typeset ulimit umask unalias unset wait
        """,
    )
)
"""The words that dash, BusyBox or bash handle without a program."""


def missing_program_error(command: str, search_path: str | None = None) -> str:
    """Return an error if a shell command needs a program that cannot be executed; otherwise "".

    `search_path` defaults to this process's `PATH`.
    """
    if search_path is None:
        # Without `PATH`, Python would search fewer directories than the shell does.
        search_path = os.environ.get("PATH", DEFAULT_PATH)
    for program in _required_programs(command):
        if shutil.which(program, path=search_path) is None:
            # Every user of every node can read the error. The word may be a misplaced URL with a token.
            # It may also be a piece of an unquoted one, which the shell splits at `;`, `&` or `|`.
            is_secret = ":" in program or (may_hold_url(command) and program not in command.split())
            name = "" if is_secret else PurePosixPath(program).name
            return f"lacks the program {name}" if PROGRAM_NAME.fullmatch(name) else "lacks its program"
    return ""


def _required_programs(command: str) -> Iterator[str]:
    """Yield the literal programs of the first pipeline. Later ones may depend on its result or effects.

    For `LANG=C fmt | mail root; curl URL`, these are `fmt` and `mail`.
    """
    try:
        pipelines = parse(command, is_dash=True).pipelines
    except ShellSyntaxError:  # no program is certain then
        return
    # With `||`, the command may provide a fallback for a missing program.
    if not pipelines or any(pipeline.operator == "||" for pipeline in pipelines):
        return
    for part in pipelines[0].parts:
        if isinstance(part, SimpleShellCommand) and (program := _certain_program(part)):
            yield program


def _certain_program(command: SimpleShellCommand) -> str:
    """Return a command's program, or "" if only the running shell can tell which file that is, if any."""
    word = next((word for word in command.words if not ASSIGNMENT.match(word.raw)), None)
    if word is None or word.text in SHELL_BUILTINS:
        return ""
    sets_path = any(each.raw.startswith("PATH=") for each in command.words)
    is_expanded = not set("$`*?[~{").isdisjoint(word.raw)  # as in `$MAILER` or `~/bin/notify`
    is_relative = "/" in word.text and not word.text.startswith("/")  # it depends on the working directory
    return "" if sets_path or is_expanded or is_relative else word.text
