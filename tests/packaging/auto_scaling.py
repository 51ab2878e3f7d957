"""A machine of a mock auto scaling group, for the user data of examples/aws.

The test plays the group: it sets the lifecycle states, and opens the hooks that the machine must complete.
The mocks of AWS, the Redis servers and a second node run outside the machine, so they outlive its reboots.
They share its network namespace, which has only loopback.
"""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from leader.api.client import Client
from leader.redis_client.error_replies import MINIMAL_ACL
from tests.packaging.aws_api import CREDENTIALS
from tests.packaging.machine import SHARED, Machine, machine
from tests.support.certificates import Authority
from tests.support.polling import until
from tests.support.processes import running
from tests.support.user_data import METADATA_PORT, node_user_data, redis_user_data

METADATA_MOCK = Path(__file__).with_name("metadata.py")
API_MOCK = Path(__file__).with_name("aws_api.py")
API_PORT = 8443
USE_METADATA_MOCK = f"AWS_EC2_METADATA_SERVICE_ENDPOINT=http://127.0.0.1:{METADATA_PORT}/"
REAL_AWS = "/usr/libexec/aws"
AWS_WRAPPER = f"""#!/bin/sh
case $AWS_EC2_METADATA_SERVICE_ENDPOINT in
http://127.0.0.1:*) exec {REAL_AWS} --endpoint-url http://127.0.0.1:{API_PORT} "$@" ;;
esac
echo "this call of aws would use another metadata service than the mock" >&2
exit 1
"""
"""Debian 12's version ignores AWS_ENDPOINT_URL."""
HIDE_AWS = f"""
set -e
mv /usr/bin/aws {REAL_AWS}
rm -rf /usr/local/bin/aws /root/.aws /var/lib/dpkg/info/awscli.*
touch /var/lib/dpkg/info/awscli.list
dpkg --purge awscli
"""
"""The user data must install `aws`, and gets the wrapper. dpkg forgets the package, but keeps its files."""
PASSWORD = "s3cret"
LAUNCH_HOOK, TERMINATION_HOOK = "leader-launch", "leader-terminate"
USER_DATA_TIMEOUT_S = 300
SHORTER_WAITS = {"sleep 5": "sleep 1", "--timeout 60s": "--timeout 1s"}
PEER_CONFIGURATION = """\
cluster = "prod"
[node]
name = "i-peer"
[quorum]
instances = {instances}
username = "agent"
password_file = "{directory}/password"
"""


class GroupInstance:
    """One machine, and its view of AWS."""

    def __init__(self, booted: Machine, stack: ExitStack) -> None:
        self.machine = booted
        self.redis_urls: list[str] = []
        self._stack = stack
        self._shared = booted.shared
        for name in ("bucket", "hooks", "metadata"):
            (self._shared / name).mkdir()
        booted.do("ip link set lo up; rm -f /etc/cron.d/*")
        assert booted.do("ip route") == "", "the machine must have no route out"
        booted.do(HIDE_AWS)
        booted.write(f"{SHARED}/aws", AWS_WRAPPER, 0o755)
        (self._shared / "password").write_text(PASSWORD)
        (self._shared / "requests.jsonl").touch()
        self._start_mock(API_MOCK, API_PORT, self._shared)
        self.start_metadata_mock(METADATA_PORT, "metadata")
        self.set_metadata("iam/security-credentials/node", json.dumps(CREDENTIALS))
        self.set_metadata("instance-id", "i-first")

    # The services around the machine.

    def _start(self, *command: str | Path, **options: Any) -> None:
        prefix = ["nsenter", "--target", str(self.machine.first), "--net", "--"]
        log = self._stack.enter_context((self._shared / "services.log").open("a"))
        self._stack.enter_context(
            running([*prefix, *command], stdout=log, stderr=subprocess.STDOUT, **options)
        )

    def start_metadata_mock(self, port: int, directory: str) -> None:
        """Serve that directory of the shared one on a loopback port."""
        self._start_mock(METADATA_MOCK, port, self._shared / directory)

    def _start_mock(self, program: Path, port: int, directory: Path) -> None:
        self._start(sys.executable, program, str(port), directory)
        until(lambda: self.machine.succeeds(f"curl -s http://127.0.0.1:{port}/"), "the mock responds")

    def start_redis(self, port: int, *, tls: bool = False) -> None:
        """Start a server with the minimal ACL. With `tls`, the machine's system trusts its certificate."""
        options = ["--port", str(port)]
        if tls:
            authority = Authority(self._shared)
            cert, key = authority.issue("redis")
            options = f"--port 0 --tls-port {port} --tls-cert-file {cert} --tls-key-file {key}".split()
            options += ["--tls-auth-clients", "no"]
            self.machine.do(f"cp {SHARED}/ca.pem /usr/local/share/ca-certificates/test.crt")
            self.machine.do("update-ca-certificates")
        users = f"--user default off --user agent on >{PASSWORD} {MINIMAL_ACL.format(cluster='prod')}"
        self._start("redis-server", "--bind", "127.0.0.1", "--save", "", *options, *users.split())
        self.redis_urls.append(f"rediss://localhost:{port}" if tls else f"redis://127.0.0.1:{port}")

    def start_peer(self) -> Client:
        """Start another node, and return its client once the machine's agent knows it."""
        directory = self._shared / "peer"
        directory.mkdir()
        (directory / "password").write_text(PASSWORD)
        configuration = PEER_CONFIGURATION.format(instances=json.dumps(self.redis_urls), directory=directory)
        (directory / "leader.toml").write_text(configuration)
        environment = {
            "PATH": os.environ["PATH"],
            "LEADER_CONFIG": str(directory / "leader.toml"),
            "LEADER_RUNTIME_DIR": str(directory / "run"),
            "LEADER_STATE_DIR": str(directory / "state"),
        }
        self._start(sys.executable, "-m", "leader", "agent", env=environment)
        until(lambda: "i-peer" in self.machine.run("leader status").output, "the peer is known", poll_s=0.5)
        return Client(str(directory / "run/leader.sock"), timeout=10)

    # What AWS does.

    def set_metadata(self, path: str, value: str) -> None:
        """Publish a metadata value."""
        _write_atomically(self._shared / "metadata" / path, value)

    def move(self, target: str, state: str = "", hook: str = "") -> None:
        """Set the target lifecycle state, the current one if it differs, and a hook that is waiting."""
        _write_atomically(self._shared / "state", state or target)
        if hook:
            (self._shared / "hooks" / hook).touch()
        self.set_metadata("autoscaling/target-lifecycle-state", target)

    def upload(self, package: Path, **crontabs: str) -> None:
        """Put the package and an archive of these crontabs into the bucket."""
        shutil.copy(package, self._shared / "bucket" / f"leader{package.suffix}")
        self.machine.do("rm -rf /root/cron.d; mkdir /root/cron.d")
        for name, text in crontabs.items():
            self.machine.write(f"/root/cron.d/{name}", text, 0o664)  # as with Ubuntu's default umask
        self.machine.do(f"tar -cz --mtime=@1 -f {SHARED}/bucket/crontabs.tar.gz -C /root/cron.d .")

    def run_user_data(self, environment: str = "", changes: Mapping[str, str] = SHORTER_WAITS) -> None:
        """Run a copy of node.sh, as cloud-init does at the first boot."""
        self._run_script(node_user_data(self.redis_urls, changes), environment)

    def run_redis_user_data(self) -> None:
        """Run a copy of redis.sh."""
        # A test machine may lack user namespaces, which the Redis unit requires by default.
        self.machine.write(
            "/etc/systemd/system/redis-server.service.d/machine.conf", "[Service]\nPrivateUsers=no\n"
        )
        self._run_script(redis_user_data({"sleep 5": "sleep 1"}), USE_METADATA_MOCK)

    def _run_script(self, script: str, environment: str) -> None:
        self.machine.write("/root/user-data", script, 0o700)
        command = f"env -u LC_ALL HOME=/root {environment} /root/user-data > /var/log/user-data.log 2>&1"
        assert self.machine.run(command, within_s=USER_DATA_TIMEOUT_S).code == 0, self.machine.log(
            "user-data"
        )

    # What the machine does.

    def is_waiting_in(self, hook: str) -> bool:
        """Return whether the machine has yet to complete the hook."""
        return (self._shared / "hooks" / hook).exists()

    def wait_until_completed(self, hook: str) -> None:
        """Wait until the machine has completed the hook."""
        self.machine.wait_for("leader-lifecycle", lambda: not self.is_waiting_in(hook), f"{hook} is complete")

    def wait_until_leader(self) -> None:
        """Wait until the machine leads."""
        leads = "leader wait --timeout 1s"
        self.machine.wait_for("leader-lifecycle", lambda: self.machine.succeeds(leads), "the node leads")

    def running_units(self) -> list[str]:
        """Return which of the agent and cron are running."""
        units = ("leader", "cron", "crond")
        return [unit for unit in units if self.machine.shown(unit, "ActiveState") != "inactive"]

    def aws_calls(self, action: str) -> list[dict[str, str]]:
        """Return the parameters of each request for an API action such as `Publish`, oldest first."""
        requests = map(json.loads, (self._shared / "requests.jsonl").read_text().splitlines())
        return [request for request in requests if request["Action"] == action]

    def wait_for_more_calls(self, action: str) -> None:
        """Wait for two further calls, so that the machine has acted on the answer to the first."""
        count = len(self.aws_calls(action)) + 2
        self.machine.wait_for("leader-lifecycle", lambda: len(self.aws_calls(action)) >= count, action)


def _write_atomically(file: Path, text: str) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.with_suffix(".new").write_text(text)
    file.with_suffix(".new").rename(file)


@contextmanager
def group_instance() -> Iterator[GroupInstance]:
    """Yield a machine that has neither `aws` nor `leader`, and whose user data has not run."""
    with machine() as booted, ExitStack() as stack:
        yield GroupInstance(booted, stack)
