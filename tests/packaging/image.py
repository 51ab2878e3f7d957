"""An emulation of the Dockerfile and the compose file without a container engine.

The Dockerfile's steps run on a test machine, whose Python replaces that of the base image. Each service
becomes a systemd unit with the same user, environment, volumes and restrictions.
"""

import json
import re
import shutil
from dataclasses import dataclass, field
from typing import Any

import yaml

from tests.packaging.built import download_locked_wheels
from tests.packaging.machine import SHARED, Machine
from tests.support.node import PROJECT

FOLDER = PROJECT / "packaging/container"
NODE = """\
[Service]
User={user}
Environment={environment}
BindPaths={volumes}
ProtectSystem=strict
NoNewPrivileges=yes
CapabilityBoundingSet=
ExecStart={command}
"""
INSTANCE = """\
[Service]
ExecStart=/usr/bin/{command} --bind {address}
"""


@dataclass
class Image:
    """The settings of the Dockerfile's last stage."""

    user: str = "root"
    environment: dict[str, str] = field(default_factory=dict)
    command: list[str] = field(default_factory=list)
    health: list[str] = field(default_factory=list)


def compose_services() -> dict[str, Any]:
    """Return the services of the compose file."""
    return yaml.safe_load((FOLDER / "compose.yaml").read_text())["services"]


def instructions() -> list[tuple[str, str]]:
    """Return the Dockerfile's instructions and their arguments."""
    text = re.sub(r"^#.*\n", "", (FOLDER / "Dockerfile").read_text(), flags=re.MULTILINE)
    lines = re.sub(r"\\\n", "", text).splitlines()
    return [(line.split()[0], line.split(maxsplit=1)[1]) for line in lines if line]


def build(booted: Machine) -> Image:
    """Run the Dockerfile's instructions on the machine."""
    copy_context(booted)
    download_locked_wheels(booted.shared / "wheels")
    booted.do("mkdir -p /usr/local/bin; ln -sf /usr/bin/python3 /usr/local/bin/python")
    image = Image()
    for step, rest in instructions():
        run_step(booted, image, step, rest)
    return image


def copy_context(booted: Machine) -> None:
    """Copy the build context, as selected by the ignore file."""
    for line in (FOLDER / "Dockerfile.dockerignore").read_text().splitlines():
        if line.startswith("!"):
            source, target = PROJECT / line[1:], booted.shared / "context" / line[1:]
            target.parent.mkdir(parents=True, exist_ok=True)
            (shutil.copytree if source.is_dir() else shutil.copy)(source, target)


def run_step(booted: Machine, image: Image, step: str, rest: str) -> None:
    """Run one Dockerfile instruction."""
    match step:
        case "RUN":
            booted.do(
                f"export PATH=/usr/local/bin:$PATH PIP_NO_INDEX=1 PIP_FIND_LINKS={SHARED}/wheels; {rest}",
                "root",
                300,
            )
        case "COPY" if not rest.startswith("--from"):
            booted.do(f"cp -r {SHARED}/context {rest.split()[1]}")
        case "ENV":
            image.environment |= dict(pair.split("=", 1) for pair in rest.split())
        case "USER":
            image.user = rest
        case "ENTRYPOINT" | "CMD":
            image.command += json.loads(rest)
        case "HEALTHCHECK":
            image.health = json.loads(rest.partition("CMD ")[2])


def start(booted: Machine, image: Image) -> None:
    """Start all services of the compose file, and add the Redis servers to /etc/hosts."""
    services = compose_services()
    for number, (name, service) in enumerate(services.items(), start=1):
        if "build" in service:
            booted.write(unit(name), node_unit(booted, image, service))
        else:
            words = " ".join(word or "''" for word in service["command"])
            booted.do(f"echo 127.0.0.{number} {name} >> /etc/hosts")
            booted.write(unit(name), INSTANCE.format(command=words, address=f"127.0.0.{number}"))
    booted.do(f"systemctl daemon-reload; systemctl start {' '.join(services)}")


def node_unit(booted: Machine, image: Image, service: dict[str, Any]) -> str:
    """Create the volumes of a service that runs the image, and return its systemd unit."""
    environment = {**image.environment, **service["environment"]}
    environment["PATH"] = environment["PATH"].replace("$PATH", "/usr/bin:/bin")
    places = [volume.split(":") for volume in service["volumes"]]
    for kept, _ in places:
        booted.do(f"install --directory --owner={image.user} /volumes/{kept}")
    return NODE.format(
        user=image.user,
        environment=" ".join(f'"{name}={value}"' for name, value in environment.items()),
        volumes=" ".join(f"/volumes/{kept}:{place}" for kept, place in places),
        command=" ".join(["/opt/leader/bin/" + image.command[0], *image.command[1:]]),
    )


def unit(name: str) -> str:
    """Return the path of a unit file."""
    return f"/etc/systemd/system/{name}.service"
