"""A program that continuously probes every node's socket for leadership and records the responses.

It acts like `curl` and imports no code under test. It runs as a separate process so that the lab cannot delay
it, with one thread per node so that a hung node delays no other.

    python prober.py FILE NODE=SOCKET …
"""

import json
import socket
import sys
import threading
import time
from pathlib import Path
from typing import BinaryIO

PAUSE_S = 0.015
TIMEOUT_S = 4.0
"""Longer than any lease in the lab, to also record responses that arrive after their lease expires."""
REQUEST = b"HEAD /leader HTTP/1.1\r\nHost: chaos\r\nConnection: close\r\n\r\n"


def now_ns() -> int:
    """Read the host's boot clock."""
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)  # noqa: TID251 - independent of the code under test


def send_probe(path: str) -> dict[str, object] | None:
    """Send one probe and return the response, or None on failure."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(TIMEOUT_S)
        try:
            connection.connect(path)
            sent = now_ns()
            connection.sendall(REQUEST)
            head = receive(connection)
        except OSError:
            return None
        received = now_ns()
    return parse_head(head) | {"sent": sent, "received": received} if head else None


def receive(connection: socket.socket) -> str:
    """Read the response head; return an empty string if it is truncated."""
    head = b""
    while b"\r\n\r\n" not in head:
        more = connection.recv(65536)
        if not more:
            return ""
        head += more
    return head.decode()


def parse_head(head: str) -> dict[str, object]:
    """Parse the status and the lease headers."""
    first, *lines = head.split("\r\n")
    headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
    return {
        "status": int(first.split()[1]),
        "term": int(headers.get("leader-term") or 0),
        "node": headers.get("leader-node", ""),
        "remaining_ms": int(headers.get("leader-remaining-ms") or 0),
    }


def probe(node: str, path: str, sink: BinaryIO, over: threading.Event) -> None:
    """Probe one node until `over` is set."""
    while not over.wait(PAUSE_S):
        answer = send_probe(path)
        if answer:
            sink.write(json.dumps({"asked": node, **answer}).encode() + b"\n")


def main(file: str, *places: str) -> None:
    """Probe all nodes until standard input closes."""
    over = threading.Event()
    with Path(file).open("ab", buffering=0) as sink:
        pairs = (place.split("=", 1) for place in places)
        threads = [threading.Thread(target=probe, args=(node, path, sink, over)) for node, path in pairs]
        for thread in threads:
            thread.start()
        sys.stdin.read()
        over.set()
        for thread in threads:
            thread.join()


if __name__ == "__main__":
    main(*sys.argv[1:])
