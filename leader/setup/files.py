"""Create and write a node's configuration files, and encode them as a join token.

The files are identical on all machines. The token contains the quorum's secrets, so it is never passed as an
argument, where `ps` and the shell history would show it.
"""

import base64
import json
import os
import secrets
import shutil
import subprocess
import tempfile
import zlib
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from leader.config.load import load
from leader.config.model import Config
from leader.errors import Refused
from leader.files import read_limited, replace

FOLDER = "/etc/leader"
CONFIGURATION, PASSWORD, CERTIFICATE = "leader.toml", "password", "server.pem"
NAMES = (PASSWORD, CERTIFICATE, CONFIGURATION)
"""In write order: the machine counts as a node once the last file exists."""
GROUP = "leader"
MAX_FILE_BYTES = 100_000
MAX_TOKEN_BYTES = 1_000_000
"""An upper bound on the size of the files, compressed or not."""

CONFIG_TEMPLATE = """\
# Written by `leader setup`. It must be the same on every node.
cluster = "prod"

[quorum]
instances = {instances}
lease = "5s"
"""
OPENSSL = (
    *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"),
    *("-days", "36500", "-subj", "/CN=leader", "-config", "/dev/stdin", "-extensions", "own"),
    *("-keyout", "-", "-out", "-"),
)
EXTENSIONS = "[req]\ndistinguished_name=who\n[who]\n[own]\nbasicConstraints=critical,CA:FALSE\n"

SetupFiles = Mapping[str, str]


def render_configuration(urls: Sequence[str], username: str, *, password: bool, certificate: bool) -> str:
    """Render a configuration file for these Redis servers."""
    text = CONFIG_TEMPLATE.format(instances=json.dumps(urls))
    text += f"username = {json.dumps(username)}\n" if username else ""
    text += f'password_file = "{FOLDER}/{PASSWORD}"\n' if password else ""
    return text + (f'tls = {{pinned_file = "{FOLDER}/{CERTIFICATE}"}}\n' if certificate else "")


def new_secrets() -> SetupFiles:
    """Generate a password and a certificate with its key, reusing those of an interrupted setup."""
    existing = read_existing()
    if not shutil.which(OPENSSL[0]):
        raise Refused("openssl is not installed, and the TLS certificate needs it: apt install openssl")
    made = subprocess.run(OPENSSL, input=EXTENSIONS, capture_output=True, text=True, check=False)  # noqa: S603
    if made.returncode != 0:
        raise Refused(f"openssl could not create a certificate: {made.stderr.strip() or 'no error output'}")
    return {PASSWORD: secrets.token_urlsafe(32), CERTIFICATE: made.stdout, **existing}


def read_existing() -> SetupFiles:
    """Read the setup files that exist on this machine."""
    paths = {name: Path(FOLDER, name) for name in NAMES}
    return {
        name: read_limited(path, MAX_FILE_BYTES).decode(errors="replace")
        for name, path in paths.items()
        if path.exists()
    }


@contextmanager
def staged_config(files: SetupFiles) -> Iterator[Config]:
    """Write the files to a private temporary directory and yield their configuration.

    Raises:
        ConfigurationError: the files are invalid.
    """
    with tempfile.TemporaryDirectory(dir="/run") as folder:
        for name, text in files.items():
            Path(folder, name).write_text(text.replace(FOLDER, folder) if name == CONFIGURATION else text)
        yield load(f"{folder}/{CONFIGURATION}", {})


def check_conflicts(files: SetupFiles) -> None:
    """Check that none of the files already exists with different content.

    Raises:
        Refused: an existing file differs.
    """
    for name, text in read_existing().items():
        if text != files.get(name):
            raise Refused(
                f"this machine has {FOLDER}/{name} of another cluster: to leave that cluster, run "
                "`apt purge leader`, install it again and join"
            )


def write(files: SetupFiles) -> None:
    """Write each missing file atomically, leaving existing files unchanged."""
    existing = read_existing()
    Path(FOLDER).mkdir(exist_ok=True)
    os.umask(0o077)
    for name in NAMES:
        if name in files and name not in existing:
            replace(Path(FOLDER, name), files[name], durably=True)


def grant_service_access() -> None:
    """Give the service's group read access to the files that are not world-readable."""
    for path in (Path(FOLDER, name) for name in NAMES):
        if path.exists() and not path.stat().st_mode & 0o004:
            with suppress(LookupError):  # there is no package, so there is no group
                shutil.chown(path, group=GROUP)
                path.chmod(0o640)


def encode_token(files: SetupFiles) -> str:
    """Encode the files as a one-line join token with an integrity check."""
    return base64.urlsafe_b64encode(zlib.compress(json.dumps(files).encode(), 9)).decode()


def decode_token(token: str) -> SetupFiles:
    """Decode a join token, ignoring whitespace added by a terminal.

    Raises:
        Refused: the token is invalid or truncated.
    """
    packed = zlib.decompressobj()
    try:
        text = packed.decompress(base64.urlsafe_b64decode("".join(token.split())), MAX_TOKEN_BYTES)
        files = json.loads(text) if packed.eof else None
    except (ValueError, RecursionError, zlib.error):
        files = None
    if not isinstance(files, dict) or not {CONFIGURATION} <= set(files) <= set(NAMES):
        raise Refused(
            "the join token is invalid or incomplete: copy the whole output of `leader setup --token`"
        )
    return files
