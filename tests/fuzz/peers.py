"""Mutated requests and replies between the run logs of two nodes."""

import asyncio
import json
import zlib
from base64 import b64decode, b64encode
from collections import Counter
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from leader.base import clock
from leader.display.logged_runs import listing_notes, logged_run_table
from leader.display.table import format_plain
from leader.jobs.run_log.coverage import Period
from leader.jobs.run_log.database import LogUnavailableError
from leader.jobs.run_log.logged_run import LoggedRun
from leader.jobs.run_log.output_log import OutputRequest
from leader.jobs.run_log.output_table import OutputChunk, OutputKey
from leader.jobs.run_log.peers import compress, decode_message
from leader.jobs.run_log.run_table import ExportedRun, RunQuery
from tests.fuzz.clients import VALUES
from tests.fuzz.runs import FuzzFailure
from tests.support.run_log import FakePubSubServer, log_nodes

KEY = OutputKey("pay:default", "run1")
STATES = ("running", "done", "failed", "missed", "skipped")
PEER_VALUES = [
    *VALUES, *STATES, "output", "coverage", "runs", "days", "deletion",
    "denied", "a:b", "*:*", "a:b:c", "é", "AAAA" * 1400,
    "leader.late-999999999-x", clock.MAX_WALL_MS, 2**53 - 1, [5, 1], {"error": "\x1b[2J" * 200},
]  # fmt: skip
OVERSIZED = [b64encode(zlib.compress(data)).decode() for data in (b"[" * 60_000, b" " * 2**22, b"9" * 9000)]


def mutated(random: Random, value):
    """Return a JSON value with one part replaced, removed or added."""
    if not (isinstance(value, list | dict) and value) or random.random() < 0.08:
        return random.choice(PEER_VALUES)
    keys = list(value) if isinstance(value, dict) else list(range(len(value)))
    # Most of a message is in its nested parts.
    (key,) = random.choices(keys, [len(str(value[key])) + 10 for key in keys])
    changed, dice = value.copy(), random.random()
    if dice < 0.05:
        del changed[key]
    elif dice < 0.1 and isinstance(changed, list):
        changed.append(random.choice(PEER_VALUES))
    else:
        changed[key] = mutated(random, value[key])
    return changed


class MutatingServer(FakePubSubServer):
    """Sends a mutated copy ahead of a message. The original follows, so that nobody waits for a timeout."""

    random = Random(0)

    async def execute(self, _command: str, node: str, text: str) -> int:
        random, copies = self.random, [text]
        if (dice := random.random()) < 0.1:
            copies.insert(0, random.choice([text[: random.randrange(len(text))], f"é{text}", *OVERSIZED]))
        elif dice < 0.4:  # a copy has six messages or more, and some copies must succeed
            copies.insert(0, b64encode(compress(mutated(random, decode_message(text)))).decode())
        for copy in copies if node in self.channels else ():
            self.channels[node].on_message(self, copy)
        return 1


def run_peer_messages(first: int, count: int) -> Counter[str]:
    """Fuzz `count` fetches and copies, and count the outcomes.

    Raises:
        FuzzFailure: a message raised an exception, damaged a file, or reached a client unchecked.
    """
    with TemporaryDirectory() as directory:
        return asyncio.run(_run(Path(directory), range(first, first + count)))


async def _run(directory: Path, seeds: range) -> Counter[str]:
    server, outcomes, seed = MutatingServer(), Counter(), seeds.start
    runs = [LoggedRun(60_000 * index, KEY.job, state, state, "a") for index, state in enumerate(STATES, 1)]
    try:
        async with log_nodes(directory, server) as (a, b):
            await a.recorder.add_copied(list(map(ExportedRun, runs)), [Period(1, 10**6)])
            a.outputs.on_claim(KEY, "root")
            await a.outputs.store(KEY, "root", OutputChunk(1, 0, b"text", "run"))
            for seed in seeds:
                server.random = Random(seed)
                outcomes[await (_fetch(b) if seed % 2 else _copy(b))] += 1
                assert not any(it.database.problem for it in (a.recorder, a.outputs, b.recorder))
    except Exception as error:
        raise FuzzFailure(f"peer messages of seed {seed}: {error!r}") from error
    return outcomes


async def _fetch(node) -> str:
    page = await node.service.read_output("a", OutputRequest(*KEY, clock.wall_ms(), 1, 0, "root"))
    assert f"{page.reason}{page.unlogged}".isprintable()
    assert len(json.dumps(asdict(page), allow_nan=False)) < 8000
    return "output: taken" if b64decode(page.data, validate=True) else "output: refused"


async def _copy(node) -> str:
    node.recorder.coverage, outcome = [Period(clock.wall_ms(), clock.wall_ms())], "runs: refused"
    with suppress(LogUnavailableError, ValueError):  # as in the copier's task
        await node.service.copier._copy_from("a")
        outcome = "runs: taken"
    listing = await node.service.list_runs(RunQuery(limit=1000))
    text = format_plain(logged_run_table(listing)) + "".join(listing_notes(listing))
    assert text.replace("\n", "").isprintable()
    assert all(0 <= gap.since_ms < gap.until_ms for gap in listing.gaps)
    return outcome
