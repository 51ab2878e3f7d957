"""Reading of the quorum password from a file or systemd credential, with permission checks.

Errors and warnings never include the file's content.
"""

import codecs
import os
import re
import stat
from collections.abc import Iterator
from pathlib import Path

from leader.base.files import read_limited
from leader.config import rules
from leader.config.table import REDACTED, ConfigDiagnostics, TomlTableReader

CREDENTIAL = "leader.password"
"""The systemd credential name, as in `LoadCredential=leader.password:/etc/leader/password`."""

MAX_FILE_BYTES = 16_384
"""File size limit. Redis accepts no longer argument from an unauthenticated client."""

CREDENTIALS = "CREDENTIALS_DIRECTORY"
_VARIABLE = "LEADER_PASSWORD_FILE"
_KEY = "quorum.password_file"


def read_password(table: TomlTableReader, diagnostics: ConfigDiagnostics) -> tuple[str, str]:
    """Return the password file's path and the password, both empty if none is configured.

    The file is `LEADER_PASSWORD_FILE`, else `password_file`, else the systemd credential.
    """
    key, given = _find_password_file(table, diagnostics)
    if given is None:
        return "", ""
    try:
        path = rules.absolute_path(given)
    except ValueError as error:
        diagnostics.add_value_error(
            key, REDACTED, f"{error}; it is the path of a file that holds the password"
        )
        return "", ""
    diagnostics.origins["quorum.password_file"] = diagnostics.source if key == _KEY else key
    return path, _password(path, key, diagnostics)


def _find_password_file(table: TomlTableReader, diagnostics: ConfigDiagnostics) -> tuple[str, object]:
    """Find the configured Redis password file, and return `(setting name, path)`.

    The path is not validated yet. It is None if no password file is configured.
    """
    in_file, in_environment = table.raw("password_file"), diagnostics.environ.get(_VARIABLE)
    if in_environment:
        return _VARIABLE, in_environment
    if in_file is not None:
        return _KEY, in_file
    directory = diagnostics.environ.get(CREDENTIALS)
    credential_path = f"{directory}/{CREDENTIAL}"
    # Treat an inaccessible directory, such as that of another user's service, as missing.
    exists = bool(directory) and os.path.exists(credential_path)  # noqa: PTH110
    return CREDENTIALS, credential_path if exists else None


def warn_if_exposed(path: str, key: str, diagnostics: ConfigDiagnostics) -> None:
    """Warn if a secret file is readable by more users than necessary.

    A root-owned file may be group-readable, so that an unprivileged agent can read it. systemd credentials
    are skipped, because systemd protects them by more than the file mode.
    """
    directory = diagnostics.environ.get(CREDENTIALS)
    if directory and Path(path).is_relative_to(directory):
        return
    status = Path(path).stat()
    if status.st_mode & stat.S_IROTH:
        diagnostics.warn(key, f"every user can read {path}", f"chmod o-r {path} keeps it secret")
    elif status.st_mode & stat.S_IRGRP and (status.st_uid != 0 or status.st_gid == 0):
        diagnostics.warn(key, f"a whole group can read {path}", f"chmod g-r {path} keeps it secret")


def read_password_file(path: str) -> str:
    """Read a password file, removing any byte-order mark and trailing newlines.

    Raises:
        OSError: the file cannot be read.
        UnicodeDecodeError: it is not UTF-8.
    """
    text = read_limited(path, MAX_FILE_BYTES).removeprefix(codecs.BOM_UTF8).decode()
    return text.replace("\r\n", "\n").replace("\r", "\n").rstrip("\n")


def _password(path: str, key: str, diagnostics: ConfigDiagnostics) -> str:
    """Read and check the password. On failure, record an error and return an empty string."""
    try:
        if not stat.S_ISREG(Path(path).stat().st_mode):
            diagnostics.add_value_error(key, path, "must be a file, because it is read again at each reload")
            return ""
        password = read_password_file(path)
        warn_if_exposed(path, key, diagnostics)
    except OSError as error:
        diagnostics.add_file_error(key, path, error)
        return ""
    except UnicodeDecodeError:
        diagnostics.add_value_error(key, path, "must be a text file in UTF-8")
        return ""
    if not password:
        diagnostics.add_value_error(key, path, "must hold a password, and is empty", is_temporary=True)
    for mistake in _likely_mistakes(password):
        diagnostics.note(key, f"{path} {mistake}, and the whole text is taken for the password")
    return password


def _likely_mistakes(password: str) -> Iterator[str]:
    """Describe likely mistakes in a password file, such as invisible characters or shell syntax."""
    first = password.partition("\n")[0]
    if first != password:
        yield "has more than one line"
    if first != first.strip():
        yield "has a space before or after the password"
    elif not first.isprintable():
        yield "has an invisible character"
    if len(first) > 1 and first[0] == first[-1] and first[0] in "\"'":
        yield "has quotation marks around the password"
    if re.match(r"(export )?\w*PASS\w*=", first, re.ASCII | re.IGNORECASE):
        yield "has a variable's name before the password"
