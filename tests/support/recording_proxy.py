"""A proxy for an agent's socket that prints each connection, for `.ci/machines`.

Usage: python -m tests.support.recording_proxy AGENT_SOCKET PROXY_SOCKET
"""

import asyncio
import os
import socket
import struct
import sys
from contextlib import suppress
from functools import partial
from pathlib import Path

MAX_READ_BYTES = 65536
CREDENTIALS = struct.Struct("iII")
"""The process, user and group of a peer. Source: unix(7), SO_PEERCRED."""


def describe_client(connection: socket.socket) -> str:
    """Return the test that started the client, or else its command line."""
    credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, CREDENTIALS.size)
    process = Path(f"/proc/{CREDENTIALS.unpack(credentials)[0]}")
    try:
        variables, command = ((process / name).read_text(errors="replace") for name in ("environ", "cmdline"))
    except OSError:
        return "a process that has exited"
    test = variables.partition("PYTEST_CURRENT_TEST=")[2].partition("\0")[0]
    return test or command.replace("\0", " ").strip()


async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Forward one direction of a connection until it ends."""
    with suppress(OSError):
        while data := await reader.read(MAX_READ_BYTES):
            writer.write(data)
    writer.close()


async def forward(agent_socket: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Print the client and the first line of its request, and pass the connection on to the agent."""
    client = describe_client(writer.get_extra_info("socket"))
    request = b""
    with suppress(OSError):
        request = await reader.readline()
    print(f"{client}: {request.decode(errors='replace').strip() or 'no request'}", flush=True)  # noqa: T201
    agent_reader, agent_writer = await asyncio.open_unix_connection(agent_socket)
    agent_writer.write(request)
    await asyncio.gather(copy(reader, agent_writer), copy(agent_reader, writer))


async def serve(agent_socket: str, proxy_socket: str) -> None:
    """Accept the connections of all users, until the process is killed."""
    server = await asyncio.start_unix_server(partial(forward, agent_socket), proxy_socket)
    await server.serve_forever()


if __name__ == "__main__":
    os.umask(0)
    asyncio.run(serve(*sys.argv[1:]))
