"""Guards in a container ask the host's agent, through the mount that guide/containers.md gives.

The container is a set of namespaces with an empty /run and a bind mount. No container engine is involved.
"""

import re
import shlex

import pytest

from tests.packaging.installed import lead, wait_until_leader
from tests.packaging.machine import Machine
from tests.support.pages import blocks

pytestmark = [
    pytest.mark.xdist_group("packages-host-agent"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "dpkg", "redis-server"),
]

(COMMANDS,) = blocks("sh", "Using the host's agent")
((SOURCE, TARGET),) = re.findall(r"--volume (\S+):(\S+):ro ", COMMANDS)
(VARIABLE,) = re.findall(r"--env (\S+)", COMMANDS)
(IS_LEADER,) = re.findall(r"docker exec app (.*)", COMMANDS)
IMAGE_VARIABLE = "LEADER_RUNTIME_DIR=/dev/shm/leader"
"""From the guide's Dockerfile. The variable of `docker run` must override it."""
SOCKET = "/run/leader/leader.sock"
USER_ID = 4321


def start_container(node: Machine, name: str, source: str, target: str) -> str:
    """Start a container with a read-only mount, and return the command prefix that enters it."""
    script = f"""
        set -e
        [ -e {source} ] || mkdir -p {source}  # as Docker does
        mount -t tmpfs -o mode=755 tmpfs /mnt
        inside=/mnt{target.removeprefix("/run")}
        mkdir -p $(dirname $inside)
        if [ -d {source} ]; then mkdir $inside; else touch $inside; fi
        mount --bind -o ro {source} $inside
        mount --rbind /mnt /run
        exec sleep infinity
    """
    node.write(f"/root/{name}", script)
    node.do(f"systemd-run --unit={name} unshare --mount --net --pid --fork --mount-proc sh /root/{name}")
    find_init = f"pgrep --exact sleep --parent {node.shown(name, 'MainPID')}"
    node.wait_for(name, lambda: node.succeeds(find_init), "the container starts")
    namespaces = "--mount --net --pid --root --wd"
    return f"nsenter --target {node.do(find_init)} {namespaces} env {IMAGE_VARIABLE} {VARIABLE}"


def as_user(container: str, command: str) -> str:
    """Return a command that runs in the container without privileges."""
    return f"{container} setpriv --reuid={USER_ID} --regid={USER_ID} --clear-groups {command}"


def test_mounted_directory_survives_the_agents_restart_but_a_mounted_socket_does_not(node):
    """The first container starts before the agent, as it may at boot."""
    node.do(f"systemctl stop leader; rm -rf {SOURCE}")
    with_directory = start_container(node, "directory", SOURCE, TARGET)
    lead(node)
    with_socket = start_container(node, "socket", SOCKET, SOCKET)
    for container in (with_directory, with_socket):
        node.do(as_user(container, IS_LEADER))

    node.do("systemctl stop leader; systemctl start leader")
    wait_until_leader(node)
    node.do(as_user(with_directory, IS_LEADER))
    assert node.run(as_user(with_socket, IS_LEADER)).code == 3


def test_container_runs_jobs_and_services_once_the_host_permits_its_user_id(node):
    """The user is created only on the host. Root needs no permission."""
    lead(node)
    container = start_container(node, "jobs", SOURCE, TARGET)
    once = as_user(container, "leader once report -- echo ran")
    assert "may not run jobs" in node.run(once).stderr
    node.do(f"{container} leader resume")

    node.do(f"useradd --uid {USER_ID} app; leader config set jobs.users --add app")
    assert node.do(once) == "ran"
    service = as_user(container, "leader run --service worker -- sh -c 'echo started; exec sleep infinity'")
    node.do(f"systemd-run --unit=worker sh -c {shlex.quote(service)}")
    node.wait_for_log("worker", "started")
