"""A machine of a mock auto scaling group, for the user data of examples/aws.

The test plays the group: it sets the lifecycle states, and opens the hooks that the machine must complete.
The metadata mock, the Redis servers and a second node run outside the machine, so they outlive its reboots.
They share its network namespace, which has only loopback.
"""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from leader.api.client import Client
from leader.redis_client.error_replies import MINIMAL_ACL
from tests.packaging.machine import SHARED, Machine, machine
from tests.support.certificates import Authority
from tests.support.polling import until
from tests.support.processes import running
from tests.support.user_data import METADATA_PORT, node_user_data

METADATA_MOCK = Path(__file__).with_name("metadata.py")
AWS_STUB = Path(__file__).with_name("aws_stub.sh")
PASSWORD = "s3cret"
"""The stub of `aws` prints it."""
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
        shutil.copy(AWS_STUB, self._shared / "aws")
        booted.do("ip link set lo up; rm -f /etc/cron.d/* /usr/bin/aws /usr/local/bin/aws")
        self.start_metadata_mock(METADATA_PORT, "metadata")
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
        self._start(sys.executable, METADATA_MOCK, str(port), self._shared / directory)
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

    def run_user_data(self, environment: str = "") -> None:
        """Run a copy of node.sh, as cloud-init does at the first boot."""
        self.machine.write("/root/user-data", node_user_data(self.redis_urls, SHORTER_WAITS), 0o700)
        self.machine.do(f"HOME=/root {environment} /root/user-data", within_s=USER_DATA_TIMEOUT_S)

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

    def aws_calls(self, command: str) -> list[Sequence[str]]:
        """Return the remaining arguments of each call of a command such as `sns publish`, oldest first."""
        runtime = Path(f"/proc/{self.machine.first}/root/run/leader")
        files = sorted([*self._shared.glob("aws-call.*"), *runtime.glob("aws-call.*")], key=lambda f: f.name)
        calls = (file.read_text().split("\0")[:-1] for file in files)
        return [call[2:] for call in calls if call[:2] == command.split()]

    def wait_for_more_calls(self, command: str) -> None:
        """Wait for two further calls, so that the machine has acted on the answer to the first."""
        count = len(self.aws_calls(command)) + 2
        self.machine.wait_for("leader-lifecycle", lambda: len(self.aws_calls(command)) >= count, command)


def _write_atomically(file: Path, text: str) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.with_suffix(".new").write_text(text)
    file.with_suffix(".new").rename(file)


@contextmanager
def group_instance() -> Iterator[GroupInstance]:
    """Yield a machine that has neither `aws` nor `leader`, and whose user data has not run."""
    with machine() as booted, ExitStack() as stack:
        yield GroupInstance(booted, stack)
