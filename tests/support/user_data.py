"""Copies of the AWS example's user data that name only loopback. No test runs the example as it is.

On an EC2 instance, the original would reach the real metadata service, and through it the instance's role.
"""

import json
import re
from collections.abc import Mapping, Sequence

from tests.support.node import PROJECT

EXAMPLE = PROJECT / "examples" / "aws"
NODE = EXAMPLE / "node.sh"
REDIS = EXAMPLE / "redis.sh"
METADATA_PORT = 8169
"""Always free, because a test machine has its own network namespace."""

LOOPBACK = {"127.0.0.1", "localhost"}
URL_HOST = re.compile(r"\b(?!s3:)[a-z][a-z0-9]*://(?:[^/\s\"']*@)?(\[[^]]*]|[^/:\s\"'}]*)")
"""An s3:// URL names a bucket, which `aws` requests from the mock."""
IPV4_ADDRESS = re.compile(r"\b\d+(?:\.\d+){3}\b")


def require_loopback(script: str) -> str:
    """Return the script if its URLs and addresses, outside comment lines, name only loopback.

    Raises:
        ValueError: it names another host.
    """
    code = re.sub(r"(?m)^\s*#.*", "", script)
    if others := {*URL_HOST.findall(code), *IPV4_ADDRESS.findall(code)} - LOOPBACK:
        raise ValueError(f"the copy names other hosts than loopback: {sorted(others)}")
    return script


def node_user_data(instances: Sequence[str], changes: Mapping[str, str]) -> str:
    """Return a copy of node.sh with these Redis servers, whose default metadata service is the mock."""
    script = re.sub(r"http://[0-9.]+", f"http://127.0.0.1:{METADATA_PORT}", NODE.read_text())
    script = re.sub(r"(?m)^instances = .*", f"instances = {json.dumps(instances)}", script)
    return require_loopback(_apply(script, changes))


def redis_user_data(changes: Mapping[str, str]) -> str:
    """Return a copy of redis.sh whose server listens on loopback."""
    return require_loopback(_apply(REDIS.read_text(), {"bind *": "bind 127.0.0.1", **changes}))


def _apply(script: str, changes: Mapping[str, str]) -> str:
    for old, new in changes.items():
        assert old in script, f"the example no longer contains {old!r}"
        script = script.replace(old, new)
    return script
