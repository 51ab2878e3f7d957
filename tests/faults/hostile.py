"""A fake Redis server that sends false, endless or truncated replies.

It depends on the argument layout documented at the top of `beat.lua`, not on the agent.
"""

import json
import socket
import socketserver
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from random import Random

from hiredis import Reader

from leader.election.rules.calls import MAX_TERM
from tests.fuzz import replies
from tests.fuzz.replies import packed

CHUNK = 65_536
FIRST_CALL, CALL_LENGTH, BEFORE_ARGUMENTS = 9, 8, 3
HEARTBEAT_KEYS = 3
EVIL = "\x1b[2J\x1b]0;owned\x07evil\n"

REGISTRY = {
    "TIME": ["1790000000", "0"],
    "HGETALL": [EVIL, "1790000000000:1", "evil", "1790000000000:2"],
    "HMGET": [replies.registration(Random(1))],
}
"""Replies to the commands that read the node registry."""

Command = list[str]
ReplyGenerator = Callable[[Command, Random], Iterator[bytes]]


class MisbehavingServer:
    """A misbehaving server; `answer` generates its replies."""

    def __init__(self, path: Path) -> None:
        self.url = f"unix://{path}"
        self.answer: ReplyGenerator = lies
        self.commands = 0
        self._agents: set[socket.socket] = set()
        self.sent_bytes = 0
        hostile = self

        class Handler(socketserver.BaseRequestHandler):
            """One connection of an agent."""

            def handle(self) -> None:
                """Reply until either side closes the connection."""
                with suppress(OSError):
                    hostile.talk(self.request)

        class Server(socketserver.ThreadingMixIn, socketserver.UnixStreamServer):
            """A thread for each connection."""

            daemon_threads = True

        self.server = Server(str(path), Handler)

    def turn_to(self, answer: ReplyGenerator) -> None:
        """Switch the reply generator and close existing connections."""
        self.answer = answer
        for agent in tuple(self._agents):
            with suppress(OSError):
                agent.shutdown(socket.SHUT_RDWR)

    def talk(self, agent: socket.socket) -> None:
        """Reply to each command with the current generator."""
        self._agents.add(agent)
        try:
            self._talk(agent)
        finally:
            self._agents.discard(agent)

    def _talk(self, agent: socket.socket) -> None:
        reader, random = Reader(encoding="utf-8", errors="replace"), Random(self.commands)
        while data := agent.recv(CHUNK):
            reader.feed(data)
            while (command := reader.gets()) is not False:
                self.commands += 1
                answer = self.answer
                for part in answer(command, random):
                    agent.sendall(part)
                    self.sent_bytes += len(part)
                    if self.answer is not answer:
                        return


@contextmanager
def hostile_server(path: Path) -> Iterator[MisbehavingServer]:
    """Run a misbehaving server during the block."""
    hostile = MisbehavingServer(path)
    thread = threading.Thread(
        target=hostile.server.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True
    )
    thread.start()
    try:
        yield hostile
    finally:
        hostile.turn_to(silence)
        hostile.server.shutdown()
        hostile.server.server_close()
        thread.join()


def endless(part: bytes) -> Iterator[bytes]:
    """Repeat `part` forever, in large chunks."""
    piece = part * max(1, CHUNK // len(part))
    while True:
        yield piece


def default_reply(command: Command) -> bytes | None:
    """Return a well-formed reply, with unusual nodes in the registry, or None for a heartbeat."""
    match command:
        case ["EVALSHA", _, keys, *_] if int(keys) >= HEARTBEAT_KEYS:
            return None
        case ["TIME" | "HGETALL" | "HMGET" as what, *_]:
            return packed(REGISTRY[what])
        case ["INFO", *_]:
            return packed(f"# Server\r\nredis_version:7{EVIL}\r\n")
        case ["SUBSCRIBE", *channels]:
            return b"".join(packed(["subscribe", channel, n + 1]) for n, channel in enumerate(channels))
        case _:
            return b"+OK\r\n"


# Reply generators.


def silence(_command: Command, _random: Random) -> Iterator[bytes]:
    """Send no reply."""
    yield from ()


def lies(command: Command, _random: Random) -> Iterator[bytes]:
    """Grant every request, and fill other replies with unusual but parsable values."""
    said = default_reply(command)
    yield packed(_granted(command)) if said is None else said


def _granted(command: Command) -> object:
    keys = int(command[2])
    arguments = command[BEFORE_ARGUMENTS + keys :]
    answers: list[object] = []
    for at in range(FIRST_CALL, len(arguments), CALL_LENGTH):
        kind, _, nonce, _, _, holder, lease_ms, _ = arguments[at : at + CALL_LENGTH]
        verdict = "observed" if kind == "observe" else "granted"
        term = holder.rpartition(":")[2] or str(MAX_TERM - 1)
        record = [
            "1",
            "liar:liar",
            "1",
            nonce,
            "held",
            term,
            holder or f"evil:evil:{term}",
            lease_ms or "1",
            "",
        ]
        answers.append([verdict, *record])
    return ["1", "ok", "liar:liar", "1", [], answers]


def identifies_as(process: object) -> ReplyGenerator:
    """Return a reply generator that reports `process` as both its process identity and its INFO reply."""

    def answer(command: Command, _random: Random) -> Iterator[bytes]:
        if command[0] == "INFO":
            yield packed(process)
        elif (said := default_reply(command)) is not None:
            yield said
        else:
            reply = _granted(command)
            assert isinstance(reply, list)
            yield packed([*reply[:2], process, *reply[3:]])

    return answer


def a_term_out_of_reach(command: Command, _random: Random) -> Iterator[bytes]:
    """Report the max term in every record."""
    said = default_reply(command)
    if said is not None:
        yield said
        return
    reply = _granted(command)
    assert isinstance(reply, list)
    for answer in reply[-1]:
        answer[0], answer[6], answer[7] = "observed", str(MAX_TERM), f"evil:evil:{MAX_TERM}"
    yield packed(reply)


def huge_text(command: Command, _random: Random) -> Iterator[bytes]:
    """Reply to each heartbeat with endless text."""
    if (said := default_reply(command)) is not None:
        yield said
        return
    yield from endless(b"x")


def huge_bulk(command: Command, _random: Random) -> Iterator[bytes]:
    """Announce a 512 MiB bulk string and stream its data."""
    if (said := default_reply(command)) is not None:
        yield said
        return
    yield b"$536870912\r\n"
    yield from endless(b"x")


def huge_array(command: Command, _random: Random) -> Iterator[bytes]:
    """Announce an array of a billion elements and stream them."""
    if (said := default_reply(command)) is not None:
        yield said
        return
    yield b"*1000000000\r\n"
    yield from endless(b"*0\r\n")


def pushes(command: Command, _random: Random) -> Iterator[bytes]:
    """Send endless push messages instead of a heartbeat reply."""
    if (said := default_reply(command)) is not None:
        yield said
        return
    yield from endless(b">2\r\n+message\r\n+x\r\n")


def publishes(command: Command, random: Random) -> Iterator[bytes]:
    """Grant every request, and publish an endless stream of valid and malformed messages."""
    yield from lies(command, random)
    if command[0] != "SUBSCRIBE":
        return
    records, runs = command[1], command[2]
    while True:
        run = ["report", random.randbytes(8).hex(), *replies.RUN[2:]]
        record = ["default", *replies.RECORD[:2], str(random.getrandbits(40)), *replies.RECORD[3:]]
        good = [["message", runs, json.dumps(run)], ["message", records, json.dumps(record)]]
        odd = ["message", records, json.dumps(replies.message(random))]
        yield b"".join(packed(words) for words in (*good, odd))


def comes_and_goes(command: Command, random: Random) -> Iterator[bytes]:
    """Reply to about half of the heartbeats with a random error."""
    if (said := default_reply(command)) is not None or random.random() < 0.5:
        yield from lies(command, random) if said is None else (said,)
        return
    yield f"-{random.choice(['BUSY', 'LOADING', 'READONLY', 'OOM', 'MOVED x', 'ASK'])} \x1b[31m\r\n".encode()


def noise(command: Command, random: Random) -> Iterator[bytes]:
    """Send seeded random replies."""
    value = random.choice([replies.heartbeat_reply, replies.ticks, replies.message])(random)
    yield (
        replies.on_the_wire(random, value)
        if random.random() < 0.8
        else default_reply(command) or random.randbytes(50)
    )


REPLY_GENERATORS: tuple[ReplyGenerator, ...] = (
    lies,
    a_term_out_of_reach,
    huge_text,
    huge_bulk,
    huge_array,
    pushes,
    publishes,
    comes_and_goes,
    noise,
    silence,
)
