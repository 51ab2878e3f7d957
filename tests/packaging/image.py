"""Builds the container image with Podman, on a machine that has no network.

Local stand-ins replace the base images: Debian 13 with and without Python, and the host's Redis server.
"""

import re
import shutil
import subprocess
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml

from tests.e2e.installed import run
from tests.packaging.built import download_locked_wheels
from tests.packaging.machine import SHARED, Machine, machine
from tests.support.node import PROJECT

DOCKERFILE = "packaging/container/Dockerfile"
COMPOSE_FILE = "packaging/container/compose.yaml"
COMPOSE = f"podman-compose --file {SHARED}/project/{COMPOSE_FILE}"
PYTHON_ARCHIVE, DEBIAN_ARCHIVE = "/srv/python.tar", "/srv/debian.tar"
"""The files of the base images, from `.ci/podman`."""

PREPARE_MACHINE = """
set -e
# Podman's overlay driver cannot store layers on the machine's root, which is an overlay itself.
mkdir -p /var/lib/containers
mount -t tmpfs tmpfs /var/lib/containers
# Podman configures its bridge here. These settings apply only to the machine's network namespace.
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,rw,bind /proc/sys/net
# Podman forwards queries for the names of stopped containers. The host's DNS server is unreachable here.
echo nameserver 127.0.0.1 > /etc/resolv.conf
"""

CONTAINERS_CONF = """\
[containers]
# The host may not delegate the pids controller, or allow Podman's high default limits.
pids_limit = 0
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
# The machine has no journal.
log_driver = "k8s-file"

[engine]
# The machine has no D-Bus, through which Podman would ask systemd for cgroups.
cgroup_manager = "cgroupfs"
events_logger = "file"
pull_policy = "never"
"""

PIP_CONF = """\
[global]
no-index = true
find-links = /wheels
"""

REDIS_ENTRYPOINT = """\
#!/bin/sh
# Like the official image, accept clients from other containers.
exec "$@" --protected-mode no
"""


def compose_services() -> dict[str, Any]:
    """Return the services of the compose file."""
    return yaml.safe_load((PROJECT / COMPOSE_FILE).read_text())["services"]


@contextmanager
def podman_machine(root: Path) -> Iterator[Machine]:
    """Boot a machine from the root directory of `.ci/podman`, and configure Podman on it."""
    with machine(root) as booted:
        replace_namespace_root(booted)
        booted.do(PREPARE_MACHINE)
        booted.write("/etc/containers/containers.conf", CONTAINERS_CONF)
        yield booted


def replace_namespace_root(booted: Machine) -> None:
    """Make the machine's root directory the root of its mount namespace.

    The machine boots in a chroot. `podman exec` joins a mount namespace and starts at its root, so it would
    otherwise run on the host's files.
    """
    in_namespace = ["nsenter", "--target", str(booted.first), "--mount", "--pid"]
    run([*in_namespace, "mount", "--no-mtab", "--move", str(booted.shared.parent / "root"), "/"])
    run([*in_namespace, "test", "-f", PYTHON_ARCHIVE])


def build_image(booted: Machine) -> None:
    """Build the image from the working tree, as the compose file specifies."""
    (python_image,) = set(re.findall(r"^FROM (\S+)", (PROJECT / DOCKERFILE).read_text(), re.MULTILINE))
    import_base_image(booted, PYTHON_ARCHIVE, python_image)
    copy_working_tree(booted.shared / "project")
    # All nodes use the same image.
    options = prepare_offline_build(booted)
    booted.do(f"{COMPOSE} --podman-build-args='{options}' build a", within_s=400)


def import_base_image(booted: Machine, archive: str, name: str) -> None:
    """Give a stand-in the name of an official image."""
    path = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
    booted.do(f"podman import --change 'ENV PATH={path}' {archive} {name}", within_s=120)


def prepare_offline_build(booted: Machine) -> str:
    """Download the wheels, and return the options with which pip and apt work in a build."""
    download_locked_wheels(booted.shared / "wheels")
    (booted.shared / "pip.conf").write_text(PIP_CONF)
    options = [
        "--pull=never",
        "--format=docker",  # Podman's default format drops HEALTHCHECK
        f"--volume={SHARED}/wheels:/wheels:ro",
        f"--volume={SHARED}/pip.conf:/etc/pip.conf:ro",
        "--volume=/srv/packages:/srv/packages:ro",
    ]
    return " ".join(options)


def copy_working_tree(target: Path) -> None:
    """Copy all source files, so that only the Dockerfile's ignore file selects the build context."""
    ignored = shutil.ignore_patterns(".*", "build", "dist", "__pycache__")
    shutil.copytree(PROJECT, target, symlinks=True, ignore=ignored)


def import_redis_image(booted: Machine) -> None:
    """Create the compose file's Redis image from the host's server, a shell and their libraries."""
    (image,) = {service["image"] for service in compose_services().values() if "build" not in service}
    programs = {"/bin/redis-server": shutil.which("redis-server"), "/bin/sh": "/bin/sh"}
    linked = subprocess.check_output(["ldd", *programs.values()], text=True)
    libraries = {path: path for path in re.findall(r"(/\S+) \(0x", linked)}
    entrypoint = booted.shared / "entrypoint"
    entrypoint.write_text(REDIS_ENTRYPOINT)
    entrypoint.chmod(0o755)
    with tarfile.open(booted.shared / "redis.tar", "w", dereference=True) as archive:
        for name, source in {**programs, **libraries, "/entrypoint": entrypoint}.items():
            archive.add(source, name)
    settings = """--change 'ENV PATH=/bin' --change 'ENTRYPOINT ["/entrypoint"]'"""
    booted.do(f"podman import {settings} {SHARED}/redis.tar {image}")
