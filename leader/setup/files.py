"""The files that make a machine a node of its cluster: how are they made, written, and carried as one line?

They are the same on all machines. The token holds the quorum's secrets: it is never an argument, which `ps`
and a shell's history would show.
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
"""In the order in which they are written: with the last one, the machine is a node."""
GROUP = "leader"
LARGEST = 100_000
LONGEST_TOKEN = 1_000_000
"""More than these files can make, packed or not."""

TEXT = """\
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

Files = Mapping[str, str]


def configuration(urls: Sequence[str], username: str, *, password: bool, certificate: bool) -> str:
    """The text of a configuration for these servers."""
    text = TEXT.format(instances=json.dumps(urls))
    text += f"username = {json.dumps(username)}\n" if username else ""
    text += f'password_file = "{FOLDER}/{PASSWORD}"\n' if password else ""
    return text + (f'tls = {{pinned_file = "{FOLDER}/{CERTIFICATE}"}}\n' if certificate else "")


def new_secrets() -> Files:
    """A password, and a certificate with its key: those that are there, if an earlier call was cut short."""
    there = present()
    if not shutil.which(OPENSSL[0]):
        raise Refused("openssl is not installed, which makes the servers' certificate: apt install openssl")
    made = subprocess.run(OPENSSL, input=EXTENSIONS, capture_output=True, text=True, check=False)  # noqa: S603
    if made.returncode != 0:
        raise Refused(f"openssl made no certificate: {made.stderr.strip() or 'it does not say why'}")
    return {PASSWORD: secrets.token_urlsafe(32), CERTIFICATE: made.stdout, **there}


def present() -> Files:
    """Those that are on this machine."""
    places = {name: Path(FOLDER, name) for name in NAMES}
    return {
        name: read_limited(place, LARGEST).decode(errors="replace")
        for name, place in places.items()
        if place.exists()
    }


@contextmanager
def tried(files: Files) -> Iterator[Config]:
    """The configuration that these files say, while they stand where nobody else can read them.

    Raises:
        ConfigurationError: they are no good.
    """
    with tempfile.TemporaryDirectory(dir="/run") as folder:
        for name, text in files.items():
            Path(folder, name).write_text(text.replace(FOLDER, folder) if name == CONFIGURATION else text)
        yield load(f"{folder}/{CONFIGURATION}", {})


def check_others(files: Files) -> None:
    """Return if none of these is there with another text.

    Raises:
        Refused: one is.
    """
    for name, text in present().items():
        if text != files.get(name):
            raise Refused(
                f"this machine has {FOLDER}/{name} of another cluster: if it is to leave that one, run "
                "`apt purge leader`, install it again and join"
            )


def write(files: Files) -> None:
    """Write each file whole, and change none that is there."""
    there = present()
    Path(FOLDER).mkdir(exist_ok=True)
    os.umask(0o077)
    for name in NAMES:
        if name in files and name not in there:
            replace(Path(FOLDER, name), files[name], durably=True)


def let_service_read() -> None:
    """Let the group of the service read those that are closed to others."""
    for place in (Path(FOLDER, name) for name in NAMES):
        if place.exists() and not place.stat().st_mode & 0o004:
            with suppress(LookupError):  # there is no package, so there is no group
                shutil.chown(place, group=GROUP)
                place.chmod(0o640)


def token_of(files: Files) -> str:
    """One line that says all files, and whether it is whole."""
    return base64.urlsafe_b64encode(zlib.compress(json.dumps(files).encode(), 9)).decode()


def files_in(token: str) -> Files:
    """The files that a token says; blanks and line ends within come from a terminal.

    Raises:
        Refused: it is none, or not whole.
    """
    packed = zlib.decompressobj()
    try:
        text = packed.decompress(base64.urlsafe_b64decode("".join(token.split())), LONGEST_TOKEN)
        files = json.loads(text) if packed.eof else None
    except (ValueError, RecursionError, zlib.error):
        files = None
    if not isinstance(files, dict) or not {CONFIGURATION} <= set(files) <= set(NAMES):
        raise Refused(
            "this is no whole token: copy all of the line that `leader setup --token` prints on a node"
        )
    return files
