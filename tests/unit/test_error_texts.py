"""A message gives the cause of an error in the system's words, never as Python prints it."""

import ast
import asyncio
import re
import socket
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import leader
from leader.__main__ import report_os_error
from leader.cli.main import describe_unexpected_error
from leader.election.store import TermStore
from leader.errors import ConfigurationError, Refused, describe_error
from tests.unit.python_errors import PYTHON_TEXT

PACKAGE = Path(leader.__file__).parent
SYSTEM_ERRORS = {"OSError", "RuntimeError", "RedisError", "TimeoutError", "ConnectionError", "RecursionError"}


def raised_by(action: Callable[[], object]) -> Exception:
    """Return the exception of an action that fails."""
    with pytest.raises(Exception) as caught:  # noqa: PT011 - the callers check it
        action()
    return caught.value


def test_error_of_a_file_names_the_file_once(tmp_path: Path) -> None:
    """The caller's sentence may already have it."""
    error = raised_by(tmp_path.read_text)
    assert describe_error(error) == f"{tmp_path}: Is a directory"
    assert describe_error(error, tmp_path) == "Is a directory"


def test_program_that_cannot_start_is_described_without_python(tmp_path: Path) -> None:
    """A NUL character is no error of the system."""
    missing = raised_by(lambda: subprocess.run([bytes(tmp_path / "gone")], check=False))
    assert describe_error(missing) == f"{tmp_path}/gone: No such file or directory"
    assert (
        describe_error(raised_by(lambda: subprocess.run(["/bin/true", chr(0)], check=False)))
        == "invalid content"
    )


async def test_timeout_and_own_errors_have_a_text() -> None:
    """Python's text for a timeout of asyncio is empty."""
    with pytest.raises(TimeoutError) as caught:
        await asyncio.wait_for(asyncio.Event().wait(), 0)
    assert describe_error(caught.value) == "timed out"
    assert describe_error(Refused("it is disabled")) == "it is disabled"


def test_last_resort_messages_have_no_error_number(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """They report an error of the system that nothing has expected."""
    with socket.socket(socket.AF_UNIX) as client:
        error = raised_by(lambda: client.connect(str(tmp_path / "none")))
    report_os_error(error, "leader-once")
    assert capsys.readouterr().err == "leader-once: operating system error: No such file or directory\n"
    assert not PYTHON_TEXT.search(describe_unexpected_error(error))


@pytest.mark.parametrize("content", ["{", "[]", '{"prod": 1}'])
def test_damaged_state_files_are_described_without_python(tmp_path: Path, content: str) -> None:
    """The parser's complaint does not help, since nobody edits these files."""
    path = tmp_path / "terms.json"
    path.write_text(content)
    with pytest.raises(ConfigurationError, match=r"terms\.json cannot be read \(invalid content\)"):
        TermStore(tmp_path, "prod")


def quoted_errors(file: Path) -> Iterator[int]:
    """Yield the lines that turn a caught error of the system into Python's text."""
    for handler in ast.walk(ast.parse(file.read_text())):
        if not (isinstance(handler, ast.ExceptHandler) and handler.name and handler.type):
            continue
        if SYSTEM_ERRORS.isdisjoint(re.findall(r"\w+", ast.unparse(handler.type))):
            continue
        for node in ast.walk(handler):
            values = [node.value] if isinstance(node, ast.FormattedValue) else []
            if isinstance(node, ast.Call) and re.fullmatch(
                r"str|repr|print|log\.\w+", ast.unparse(node.func)
            ):
                values = node.args
            yield from (
                each.lineno for each in values if isinstance(each, ast.Name) and each.id == handler.name
            )


def test_no_handler_quotes_an_error_of_the_system() -> None:
    """Use `describe_error`, or the error's `strerror`."""
    assert [f"{file}:{line}" for file in sorted(PACKAGE.rglob("*.py")) for line in quoted_errors(file)] == []
