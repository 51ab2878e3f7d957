"""The AWS auto scaling example: user data sets up the machines, and a spot notice causes a handover.

Only the `aws` command and the instance metadata service are faked.
"""

import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from leader.api.client import Client
from leader.errors import AgentUnreachable
from leader.redis_client.error_replies import MINIMAL_ACL
from tests.examples.street import connected
from tests.packaging.machine import SHARED, Machine, machine
from tests.support.node import PROJECT
from tests.support.polling import until

pytestmark = [
    pytest.mark.needs("root", "ip", "curl", "redis-server", "nsenter", "shellcheck", "systemctl"),
    pytest.mark.timeout(240),
]
EXAMPLE = PROJECT / "examples" / "aws"
REDIS, NODE = EXAMPLE / "redis.sh", EXAMPLE / "node.sh"
SERVICE = Path(__file__).with_name("metadata.py")
SERVERS = ["10.0.0.11/16", "10.0.1.11/16", "10.0.2.11/16"]
NODES = ["10.0.0.101/16", "10.0.1.101/16"]
STOPPED = 75
NOTICE = json.dumps({"action": "terminate", "time": "2027-01-01T00:00:00Z"})
SHORTER = [('lease = "10s"', 'lease = "5s"'), ("--timeout 60s", "--timeout 1s")]
AWS = f"""#!/bin/sh
set -eu
: "$AWS_DEFAULT_REGION"
case "$1 $2" in
"ssm get-parameter") echo s3cret ;;
"s3 cp") cp "{SHARED}/$(basename "$3")" "$4" ;;
*) exit 1 ;;
esac
"""
AWSCLI = """
Package: awscli
Status: install ok installed
Version: 99
Architecture: all
Maintainer: nobody
Description: plays the command of AWS: a password, and files from a bucket

"""
PREPARE = """
touch /var/lib/dpkg/info/awscli.list
cat /root/awscli >>/var/lib/dpkg/status
"""
"""There is no package repository, so the packages that the user data needs must count as installed."""
CRONTAB = "0 0 1 1 * root leader once report -- true\n"
PACK_CRONTABS = f"tar --create --gzip --mtime=@1 --file {SHARED}/crontabs.tar.gz --directory /root/cron.d ."
REDIS_HERE = "[Service]\nPrivateUsers=no\n"
"""A test machine may lack user namespaces, which the Redis unit requires by default."""


class Node:
    """A machine of the auto scaling group, with its fake metadata service."""

    def __init__(self, booted: Machine, name: str) -> None:
        self.machine = booted
        self.name = name
        self.client = Client(f"/proc/{booted.first}/root/run/leader/leader.sock")
        self._facts = booted.shared / "facts"
        (self._facts / "spot").mkdir(parents=True)
        (self._facts / "instance-id").write_text(name)
        shutil.copy(SERVICE, booted.shared)
        booted.do("ip address add 169.254.169.254/32 dev lo")
        booted.do(f"systemd-run --unit metadata /usr/bin/python3 {SHARED}/{SERVICE.name} {SHARED}/facts")
        until(lambda: booted.succeeds("curl -s http://169.254.169.254/"), "the metadata service answers")

    def leads(self) -> bool:
        """Return whether the agent reports that it leads."""
        try:
            return self.client.is_leader()
        except AgentUnreachable:
            return False

    def send_spot_notice(self) -> None:
        """Publish the spot interruption notice, which AWS sends two minutes before termination."""
        (self._facts / "spot" / "new").write_text(NOTICE)
        (self._facts / "spot" / "new").rename(self._facts / "spot" / "instance-action")


def boot(booted: Machine, script: Path) -> None:
    """Run user data as cloud-init does, with a shorter lease and timeout."""
    text = script.read_text()
    for old, new in SHORTER if script is NODE else ():
        assert old in text
        text = text.replace(old, new)
    booted.write("/root/user-data", text, 0o700)
    booted.do("PATH=/usr/local/sbin:/usr/local/bin:$PATH; /root/user-data")


@pytest.fixture
def nodes(deb: Path) -> Iterator[list[Node]]:
    """Three Redis servers and two nodes, each on a machine set up by its user data."""
    with ExitStack() as stack:
        machines = [stack.enter_context(machine()) for _ in (*SERVERS, *NODES)]
        stack.enter_context(connected([booted.first for booted in machines], [*SERVERS, *NODES]))
        for booted in machines:
            shutil.copy(deb, booted.shared / "leader.deb")
            booted.write("/usr/bin/aws", AWS, 0o755)
            booted.write("/root/awscli", AWSCLI)
            booted.write("/etc/systemd/system/redis-server.service.d/machine.conf", REDIS_HERE)
            booted.do(PREPARE)
        for booted in machines[: len(SERVERS)]:
            boot(booted, REDIS)
        nodes = [Node(booted, f"i-{number}") for number, booted in enumerate(machines[len(SERVERS) :])]
        for node in nodes:
            node.machine.write("/root/cron.d/report", CRONTAB)
            node.machine.do(f"{PACK_CRONTABS}; systemctl start cron")
            boot(node.machine, NODE)
        yield nodes


def leader(nodes: list[Node]) -> Node | None:
    """The node that leads."""
    return next((node for node in nodes if node.leads()), None)


@pytest.mark.slow
def test_leader_hands_over_on_spot_notice_and_on_shutdown(nodes: list[Node]) -> None:
    """A spot notice also stops a long-running job and pauses the node."""
    first = until(lambda: leader(nodes), "a node leads")
    (other,) = [node for node in nodes if node is not first]
    until(lambda: "report" in first.machine.run("leader jobs").output, "the crontab is scanned")
    # Under load, a request to a server may time out for a moment.
    first.machine.wait_for("leader", lambda: not setup_findings(first), "the doctor finds no setup problem")

    first.machine.do("systemd-run --unit job leader run -- sleep 1000")
    until(first.client.work, "the job runs")
    first.send_spot_notice()
    until(other.leads, "the other node leads")
    first.machine.wait_for_log("leader-spot", "this node is paused")
    first.machine.wait_for_log("leader-spot", f"hands over: {NOTICE}")
    # The handover waits for the command, and `leader run` exits after that.
    until(lambda: first.machine.shown("job", "ExecMainStatus") == str(STOPPED), "the job exits as stopped")

    first.machine.do("leader resume")
    other.machine.run("systemctl poweroff")
    until(first.leads, "the first node leads again")
    until(lambda: other.name not in known_nodes(first), "the stopped node is no longer listed")


def known_nodes(node: Node) -> set[str]:
    """Return the node names in this node's status."""
    status = json.loads(node.machine.do("leader status --json --timeout 10s"))
    return {entry["name"] for entry in status["nodes"]}


def setup_findings(node: Node) -> set[str]:
    """Return the doctor's codes about the servers, the configuration, the agent and cron, except slowness."""
    findings = json.loads(node.machine.run("leader doctor --json").output)["findings"]
    codes = {finding["code"] for finding in findings} - {"instance-slow"}
    return {
        code
        for code in codes
        if code.startswith(("instance-", "configuration-", "agent-", "crontab-not-reloaded"))
    }


def test_example_redis_servers_grant_exactly_the_minimal_acl() -> None:
    """Agents get the permissions that they need, and no others."""
    assert f" {MINIMAL_ACL.format(cluster='prod')}\n" in REDIS.read_text()


def test_scripts_embedded_in_user_data_pass_shellcheck() -> None:
    """Shellcheck does not check here-documents, so the scripts are extracted first."""
    scripts = re.findall(r"<<'END'\n(#!/bin/sh\n.*?\n)END\n", NODE.read_text(), re.DOTALL)
    assert len(scripts) == 2
    for script in scripts:
        done = subprocess.run(
            ["shellcheck", "-"], input=script, capture_output=True, text=True, check=False, timeout=60
        )
        assert (done.returncode, done.stdout) == (0, "")
