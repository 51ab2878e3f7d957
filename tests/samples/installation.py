"""The scenario that records what `leader setup --install-service` writes, from version 0.8 on."""

import json
import shutil

from tests.e2e.released import Release
from tests.packaging.built import download_locked_wheels
from tests.packaging.machine import SHARED, Machine, machine
from tests.packaging.source import CREATE_ENVIRONMENT, INSTALL_SERVICE, provide_source
from tests.samples.stored import PASSWORD
from tests.support.agents import short_directory
from tests.support.polling import until

RECORD_FILE = "/var/lib/leader-installation.json"
HOSTED_URL = "rediss://10.0.0.11:6380?ssl_cert_reqs=none"
START_SERVER = """
ip address add 10.0.0.11/32 dev lo
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=other -keyout /run/server.pem -out /run/server.pem
systemd-run --service-type=forking redis-server --daemonize yes --save '' --port 0 --requirepass {password} \
  --tls-port 6380 --tls-cert-file /run/server.pem --tls-key-file /run/server.pem --tls-auth-clients no
until ss -ltn | grep -q :6380; do sleep 0.1; done
"""
"""A server whose certificate cannot be verified, as at some providers."""


def record_installation(release: Release) -> dict[str, str]:
    """Install the release with pip and set it up on a hosted server. Return its record, files and token."""
    with short_directory() as wheels, machine() as node:
        download_locked_wheels(wheels)
        provide_source(node, wheels)
        shutil.copytree(release.source, node.shared / "released")
        node.do(f"set -e; cd {SHARED}/released\n{CREATE_ENVIRONMENT}", within_s=400)
        node.do(f"set -e{START_SERVER.format(password=PASSWORD)}")
        node.do(f"echo {PASSWORD} | {INSTALL_SERVICE} '{HOSTED_URL}'", within_s=400)
        record = node.run(f"cat {RECORD_FILE}").output
        installed = {
            path: {"link": node.do(f"readlink {path}")}
            if node.succeeds(f"test -L {path}")
            else {"text": node.run(f"cat {path}").output}
            for path in json.loads(record)["checksums"]
        }
        entries = until(lambda: read_entries_with_hosted_server(node), "the agent finds its server")
        return {
            "redis.json": json.dumps({"about": entries}, indent=1) + "\n",
            "leader-installation.json": record,
            "files.json": json.dumps(installed, indent=1) + "\n",
            "token": node.do("leader setup --token") + "\n",
        }


def read_entries_with_hosted_server(node: Machine) -> dict[str, str]:
    """Return the node's registry entry by its name, once that names the server on its machine."""
    client = f"REDISCLI_AUTH={PASSWORD} redis-cli --tls --insecure -p 6380 --json"
    entries = json.loads(node.do(f"{client} hgetall leader:prod:about"))
    return {name: text for name, text in entries.items() if json.loads(text).get("hosted_server")}
