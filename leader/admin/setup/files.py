"""Create, read and write a node's files in /etc/leader."""

import json
import os
import re
import secrets
import shutil
import stat
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from leader.base.files import read_limited, sync_directory
from leader.base.paths import SYSTEM_STATE_DIR
from leader.config.load import load
from leader.config.model import Config
from leader.errors import Refused
from leader.node import origin

FOLDER = "/etc/leader"
CONFIGURATION, PASSWORD, CERTIFICATE = "leader.toml", "password", "server.pem"
NAMES = (PASSWORD, CERTIFICATE, CONFIGURATION)
"""In write order: the machine counts as a node once the last file exists."""
TEMPORARY_SUFFIX = ".leader-tmp"
"""Not ".new", which an administrator may use for a draft."""
DEFAULT_CLUSTER = "prod"
DEFAULT_LEASE = "5s"
GROUP = "leader"
MAX_FILE_BYTES = 100_000
LEAVE_ADVICE = (
    "to leave that cluster, run `systemctl disable --now leader leader-redis` "
    f"and move the files out of {FOLDER}"
)

CONFIG_TEMPLATE = """\
# Written by `leader setup`. To change the servers or the lease, use `leader quorum`: do not edit them here.
cluster = "{cluster}"

[quorum]
instances = {instances}
lease = "{lease}"
"""
OWN_SERVERS_TEMPLATE = f"""\
tls = {{pinned_file = "{FOLDER}/{CERTIFICATE}"}}

[jobs]
keep_output = true
log_output = true
"""
"""Job output may contain secrets, so setup enables it only for its own encrypted servers."""
OPENSSL = (
    *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"),
    *("-days", "36500", "-subj", "/CN=leader", "-config", "/dev/stdin", "-extensions", "own"),
    *("-keyout", "-", "-out", "-"),
)
EXTENSIONS = "[req]\ndistinguished_name=who\n[who]\n[own]\nbasicConstraints=critical,CA:FALSE\n"

type SetupFiles = Mapping[str, str]


def render_configuration(
    urls: Sequence[str],
    username: str,
    *,
    password: bool,
    certificate: bool,
    cluster: str = DEFAULT_CLUSTER,
    lease: str = DEFAULT_LEASE,
) -> str:
    """Return the text of a `leader` configuration file that uses the Redis servers at `urls`.

    `password` adds the path of the password file. `certificate` adds the path of the pinned TLS certificate
    and enables storing job output.
    """
    text = CONFIG_TEMPLATE.format(cluster=cluster, instances=json.dumps(urls), lease=lease)
    text += f"username = {json.dumps(username)}\n" if username else ""
    text += f'password_file = "{FOLDER}/{PASSWORD}"\n' if password else ""
    return text + (OWN_SERVERS_TEMPLATE if certificate else "")


def new_secrets() -> SetupFiles:
    """Generate a password and a certificate with its key."""
    if not shutil.which(OPENSSL[0]):
        raise Refused("openssl is not installed, and the TLS certificate needs it: apt install openssl")
    made = subprocess.run(OPENSSL, input=EXTENSIONS, capture_output=True, text=True, check=False)  # noqa: S603
    if made.returncode != 0:
        raise Refused(f"openssl could not create a certificate: {made.stderr.strip() or 'no error output'}")
    return {PASSWORD: secrets.token_urlsafe(32), CERTIFICATE: made.stdout}


def read_existing() -> SetupFiles:
    """Read this machine's existing configuration, password and TLS files."""
    paths = {name: Path(FOLDER, name) for name in NAMES}
    return {
        name: read_limited(path, MAX_FILE_BYTES).decode("utf-8-sig", errors="replace")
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
        configuration = files[CONFIGURATION]
        for name in files:
            configuration = re.sub(rf"{FOLDER}/{name}(?=[\"'])", f"{folder}/{name}", configuration)
        for name, text in files.items():
            Path(folder, name).write_text(configuration if name == CONFIGURATION else text, encoding="utf-8")
        yield load(f"{folder}/{CONFIGURATION}", {})


def check_conflicts(files: SetupFiles) -> None:
    """Check that this machine has no configuration or secret file from another cluster.

    Raises:
        Refused: an existing file is missing from `files` or has different content there.
    """
    for name, text in read_existing().items():
        if text != files.get(name):
            raise Refused(f"this machine has {FOLDER}/{name} of another cluster: {LEAVE_ADVICE}")


def write(files: SetupFiles) -> None:
    """Write the configuration and secret files to /etc/leader, skipping unchanged ones.

    Each write is atomic. Existing files keep their owner and mode, and new files get mode 600.
    """
    existing = read_existing()
    # A machine whose configuration was deleted has left its cluster on purpose: it is not moved, and no copy.
    if CONFIGURATION in files and CONFIGURATION not in existing:
        with suppress(OSError):
            Path(SYSTEM_STATE_DIR, origin.FILE).unlink()
    with suppress(FileExistsError):
        Path(FOLDER).mkdir()
        Path(FOLDER).chmod(0o755)
    for name in NAMES:
        if name in files and files[name] != existing.get(name):
            replace_file(Path(FOLDER, name), files[name])


def replace_file(path: Path, text: str) -> None:
    """Replace a file's content atomically and durably, keeping its owner, mode and any symlink to it."""
    try:
        _replace(path.resolve(), text)
    except OSError as error:
        raise Refused(f"{path} cannot be written: {error.strerror}") from None


def _replace(path: Path, text: str) -> None:
    """Replace a file atomically, setting permissions first because an agent may read it at any time."""
    temporary = path.with_name(path.name + TEMPORARY_SUFFIX)
    temporary.unlink(missing_ok=True)  # left by a killed process
    temporary.touch(0o600, exist_ok=False)
    try:
        with suppress(FileNotFoundError):
            os.chown(temporary, path.stat().st_uid, path.stat().st_gid)
            shutil.copystat(path, temporary)  # also an ACL, through which the agent may read the file
        with temporary.open("w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            os.fsync(file)
        temporary.replace(path)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise
    sync_directory(path.parent)


def set_permissions(config: Config) -> list[Path]:
    """Let the services read the files of `config`, and close its secrets to other users.

    Return the secret files that were world-readable, and no longer are. Files without secrets stay so.
    """
    closed = []
    for path in _secret_files(config):
        if path.stat().st_mode & stat.S_IROTH:
            with suppress(OSError):  # a read-only mount; the configuration's warning about it remains
                share_with_services(path)
                path.chmod(stat.S_IMODE(path.stat().st_mode) & ~stat.S_IRWXO)
                closed.append(path)
    for path in (Path(FOLDER, name) for name in NAMES):
        if path.exists() and not path.stat().st_mode & stat.S_IROTH:
            share_with_services(path)
    return closed


def _secret_files(config: Config) -> list[Path]:
    """Return the files in /etc/leader with a password or key. Other programs may need one elsewhere."""
    quorum, tls = config.quorum, config.quorum.tls
    has_password = any(server.has_own_password for server in quorum.all_instances)
    names = [quorum.password_file, tls.key_file, config.source if has_password else ""]
    # A certificate's file may contain its key, as the one from `new_secrets` does.
    names += [
        name
        for name in (tls.cert_file, tls.pinned_file)
        if name and b"PRIVATE KEY" in Path(name).read_bytes()
    ]
    paths = dict.fromkeys(Path(name).resolve() for name in names if name)
    return [path for path in paths if path.is_relative_to(Path(FOLDER).resolve())]


def share_with_services(path: Path) -> None:
    """Let the `leader` group read a file, and no other users but its owner."""
    with suppress(LookupError):  # there is no package, so there is no group
        shutil.chown(path, group=GROUP)
        path.chmod(0o640)
