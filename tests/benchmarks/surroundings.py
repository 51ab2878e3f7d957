"""The benchmark environment: machine and software versions."""

import os
import platform
import re
import subprocess
from importlib.metadata import version
from pathlib import Path

import psutil

from leader import __version__
from leader.redis_client.executable import find_server, server_name
from tests.benchmarks import etcd

PROJECT = Path(__file__).resolve().parents[2]
DEPENDENCIES = ("redis", "hiredis", "msgspec", "rich", "typer")
PROGRAM = ("leader", "packaging", "pyproject.toml", ":!leader/manual", ":!*.md", ":!*.svg")
"""Git pathspecs of the measured code; docs, tests and results can change without making another version."""

NO_ETCD = "no etcd"


def machine() -> str:
    """Describe the machine, such as `AMD EPYC, 2 cores, 24 GB, Linux 6.18.44, Debian GNU/Linux 12`."""
    processor = re.search(r"model name\s*: (.+)", _text("/proc/cpuinfo"))
    system = re.search(r'PRETTY_NAME="(.+)"', _text("/etc/os-release"))
    return ", ".join(
        [
            processor[1].strip() if processor else platform.machine(),
            f"{len(os.sched_getaffinity(0))} cores",
            f"{psutil.virtual_memory().total / 1e9:.0f} GB",
            f"{platform.system()} {platform.release()}",
            system[1] if system else "",
        ]
    )


def versions() -> str:
    """List the versions, such as `leader 0.1.0 (1a2b3c4), CPython 3.11.7, Valkey 9.1.2, redis 8.1.0, …`."""
    path = find_server()
    server = _command_output([server_name(path), "--version"], executable=path)
    found = re.search(r"(\w+) server v=(\S+)", server)
    commit = _commit()
    return ", ".join(
        [
            f"leader {__version__} ({commit})" if commit else f"leader {__version__}",
            f"{platform.python_implementation()} {platform.python_version()}",
            f"{found[1]} {found[2]}" if found else server,
            *(f"{name} {version(name)}" for name in DEPENDENCIES),
            etcd.version() if etcd.is_installed() else NO_ETCD,
        ]
    )


def _commit() -> str:
    """Return the last commit of the measured code, marked if modified since; empty if unknown."""
    git = ["git", "-C", str(PROJECT)]
    commit = _command_output([*git, "log", "-1", "--format=%h", "--", *PROGRAM])
    changed = _command_output([*git, "status", "--porcelain", "--", *PROGRAM])
    return f"{commit}, changed" if commit and changed else commit


def load() -> float:
    """Return the one-minute load average."""
    return os.getloadavg()[0]


def _text(path: str) -> str:
    try:
        return Path(path).read_text(encoding="utf-8")
    except OSError:
        return ""


def _command_output(command: list[str], executable: Path | None = None) -> str:
    try:
        done = subprocess.run(command, executable=executable, capture_output=True, text=True, check=False)
    except OSError:
        return ""
    return done.stdout.strip()
