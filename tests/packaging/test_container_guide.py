"""Podman follows the four steps of guide/containers.md, with the guide's own files and commands."""

import json
import re
import shutil
from collections.abc import Iterator

import pytest

from tests.e2e.installed import build_wheel
from tests.packaging import image
from tests.packaging.machine import SHARED, Machine
from tests.support.node import PROJECT
from tests.support.polling import until

pytestmark = [
    pytest.mark.stage("debian13"),
    pytest.mark.xdist_group("packages-container"),
    pytest.mark.needs("root", "unshare", "nsenter", "ldd", "redis-server"),
    pytest.mark.timeout(900),
]

GUIDE = (PROJECT / "leader/manual/guide/containers.md").read_text()
CRONTAB, DOCKERFILE, PYTHON_LINES, VARIABLES, COMMANDS, LOG, *_ = re.findall(
    r"```\w+\n(.*?)```", GUIDE, re.DOTALL
)
DOCKERFILES = {"package": DOCKERFILE, "wheel": PYTHON_LINES + DOCKERFILE.split("\n", 3)[3]}
REPLICAS = ("cron1", "cron2")


@pytest.fixture(scope="module")
def host(podman_root, deb, tmp_path_factory) -> Iterator[Machine]:
    """Boot a machine with the base images, the build context, and `docker` as a name for Podman."""
    with image.podman_machine(podman_root) as booted:
        image.import_base_image(booted, image.DEBIAN_ARCHIVE, DOCKERFILE.split()[1])
        image.import_base_image(booted, image.PYTHON_ARCHIVE, PYTHON_LINES.split()[1])
        image.import_redis_image(booted)
        offline = image.prepare_offline_build(booted)
        # Unlike Docker, Podman would add a writable /tmp and a passwd entry.
        like_docker = "--read-only-tmpfs=false --passwd=false --tmpfs /dev/shm:rw,size=64m,mode=1777"
        script = f"""#!/bin/sh
            command=$1; shift
            [ $command != build ] || set -- {offline} "$@"
            [ $command != run ] || set -- {like_docker} "$@"
            exec podman $command "$@"
        """
        booted.write("/usr/bin/docker", script, 0o755)
        context = booted.shared / "context"
        context.mkdir()
        shutil.copy(deb, context / "leader.deb")
        shutil.copy(build_wheel(tmp_path_factory.mktemp("wheel")), context)
        (context / "crontab").write_text(CRONTAB)
        yield booted


@pytest.fixture
def variables(host) -> Iterator[str]:
    """Start the Redis servers, and provide the guide's variables with their addresses."""

    def start_server(_match) -> str:
        container = host.do("podman run -d redis:7-alpine redis-server --save ''")
        return host.do(f"podman inspect --format '{{{{.NetworkSettings.IPAddress}}}}' {container}")

    yield re.sub(r"10\.0\.\d\.11", start_server, VARIABLES)
    print(read_logs(host))  # noqa: T201 - pytest shows this only after a failure
    host.do("podman rm --all --force --time 0")


def read_logs(host: Machine) -> str:
    """Return the logs of both replicas."""
    return "".join(host.run(f"podman logs {name} 2>&1").output for name in REPLICAS)


@pytest.mark.parametrize("kind", DOCKERFILES)
def test_job_runs_once_among_two_unprivileged_read_only_replicas(host, variables, kind):
    """All safeguards are on, the doctor finds no fault, and both replicas stop cleanly."""
    (host.shared / "context/Dockerfile").write_text(DOCKERFILES[kind])
    (host.shared / "context/cron.env").write_text(variables)
    host.do(f"set -e; cd {SHARED}/context; {COMMANDS}", within_s=500)
    until(lambda: read_logs(host).count("hello | leader: done") >= 2, "two runs have ended", 150, poll_s=2)

    for name in REPLICAS:
        assert host.do(f"docker exec {name} id -u") == "1000"
        assert not host.succeeds(f"docker exec {name} touch /tmp/file")
        assert json.loads(host.do(f"docker inspect {name}"))[0]["Mounts"] == []
        assert re.search(r"^hello +done", host.do(f"docker exec {name} leader jobs"), re.MULTILINE)
        safeguards = host.do(f"docker exec {name} leader status --safeguards")
        assert [row.split()[1] for row in safeguards.splitlines()[1:]] == ["on"] * 6, safeguards
        host.do(f"docker exec {name} leader doctor")
    assert sum(host.succeeds(f"docker exec {name} leader job run hello") for name in REPLICAS) == 1

    host.do(f"docker stop {' '.join(REPLICAS)}")
    assert host.do(f"docker wait {' '.join(REPLICAS)}").split() == ["0", "0"]
    logs = read_logs(host)
    starts = re.findall(r"hello \| leader: started .*", logs)
    assert len(starts) == len(set(starts)) == logs.count(LOG.splitlines()[1])
