"""Missed and repeated ticks under three ways of guarding a crontab line.

    python -m tests.benchmarks.ticks --ticks 120
    python -m tests.benchmarks.ticks --ticks 60 --server-down
    python -m tests.benchmarks.ticks --cron 15

Three nodes, whose clocks are up to 3 s apart, start the same lines at the same ticks, while a fault hits
the leader's agent or one or two instances within a second of one of four ticks. Goals: `leader once` misses
no tick, and starts none twice. With `--server-down`, the only fault is that one instance is down all the
time: the one that the single lock uses.

Those lines are in no crontab, so a stopping agent cannot wait for them. `--cron` (as root) measures planned
hand-overs and faults of cron itself with real crontabs. There, `is-leader &&` must survive the planned ones.
"""

import argparse
import os
import shutil
import sys
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from random import Random

from tests.benchmarks import ticks_cron
from tests.benchmarks.goals import check_max, exit_code, record_value
from tests.e2e.installed import install
from tests.support.agents import Cluster, Settings, quorum_of, short_directory
from tests.support.rounds import LEAD_IN_S, Plan, Rounds, make_ticker
from tests.support.ticker import Tick, Ticker

LEASE = "2s"
INSTANCES = 3
GAP, WAIT = "18s", "4s"
SERVER_DOWN = "one server is down all the time"
COLUMNS = {"once": "`once`", "is-leader": "`is-leader &&`", "set-nx": "`SET NX PX`"}


def lines(job: Path, url: str) -> dict[str, str]:
    """Return the crontab line for each guard, with `{job}` as a placeholder for the job name."""
    host, _, port = url.removeprefix("redis://").removesuffix("/0").partition(":")
    key = f"redis-cli -h {host} -p {port} SET cron:{{job}} $(hostname) NX PX 5000"
    return {
        "once": f"leader once {{job}} --gap {GAP} --wait {WAIT} -- {job} once {{job}}",
        "is-leader": f"leader is-leader && {job} is-leader {{job}}",
        "set-nx": f"{key} | grep -q OK && {job} set-nx {{job}}",
    }


@contextmanager
def run_rounds(
    plan: Plan, count: int, seed: int, *, server_down: bool
) -> Iterator[tuple[Rounds, Ticker, dict[str, str]]]:
    """Run `count` rounds with one fault each, and yield the rounds, the ticker and the crontab lines."""
    with (
        short_directory() as directory,
        quorum_of(INSTANCES, transport="tcp", save=True) as quorum,
        Cluster(directory, Settings(quorum.urls, lease=LEASE), quorum=quorum) as cluster,
    ):
        ticker = make_ticker(directory, with_redis_cli(install(directory)), cluster)
        started = lines(ticker.job, quorum.urls[0])
        rounds = Rounds(cluster, quorum, ticker, plan, Random(seed))
        cluster.settle()
        names = list(rounds.misfortunes.all)
        if server_down:
            quorum.kill(0)
            # It returns after the last round, because `play` ends by waiting for a complete cluster.
            restart = partial(quorum.restart, 0, keep_data=False)
            rounds.agenda.after(LEAD_IN_S + count * plan.round_s, restart)
            rounds.misfortunes.all[SERVER_DOWN] = lambda: None
            names = [SERVER_DOWN]
        rounds.play(started, [names[number % len(names)] for number in range(count)])
        yield rounds, ticker, started


def with_redis_cli(programs: Path) -> Path:
    """Symlink `redis-cli` into the directory, and return the directory."""
    found = shutil.which("redis-cli", path=f"{os.environ.get('PATH', '')}:{Path(sys.executable).parent}")
    if found is None:
        raise SystemExit("redis-cli is missing, which one of the lines starts: install it")
    (programs / "redis-cli").symlink_to(found)
    return programs


def format_losses(starts: Sequence[int]) -> str:
    """Format one guard's missed and repeated ticks as in the guide, given each tick's number of starts."""
    counts = {"missed": starts.count(0), "twice": sum(count > 1 for count in starts)}
    return ", ".join(f"{count} {outcome}" for outcome, count in counts.items() if count) or "none"


def table(outcomes: Sequence[tuple[str, Mapping[str, int]]]) -> str:
    """Tabulate missed and repeated ticks, given each tick's fault and its number of starts by guard."""
    head = ["fault", "runs", *COLUMNS.values()]
    rows = [head, ["---", "---:", *["---"] * len(COLUMNS)]]
    for name in [*dict(outcomes), "all"]:
        ticks = [starts for fault, starts in outcomes if name in (fault, "all")]
        columns = ([starts[guard] for starts in ticks] for guard in COLUMNS)
        rows.append([name, str(len(ticks)), *map(format_losses, columns)])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def measure_with_cron(clusters: int, kinds: int) -> None:
    """Measure and print the first `kinds` rows that need a real cron."""
    if os.geteuid() or not shutil.which("redis-cli"):
        raise SystemExit("--cron needs root and redis-cli")
    outcomes = ticks_cron.measure(clusters, ticks_cron.FAULTS[:kinds])
    print(table([(fault.name, starts) for fault, starts in outcomes]))
    for case, counts in {
        "`once` under real cron": [starts["once"] for _, starts in outcomes],
        "`is-leader &&` at planned hand-overs": [s["is-leader"] for fault, s in outcomes if fault.is_planned],
    }.items():
        wrong, label = len(counts) - counts.count(1), f"{case}, missed or repeated of {len(counts)}"
        print(f"{label}: {wrong}, {check_max(label, wrong, 0, 'ticks')}")


def main() -> int:
    """Run the benchmark; return 3 if a goal was missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ticks", type=int, default=120)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--skew", type=float, default=1.5, help="how many seconds two clocks are off")
    parser.add_argument("--server-down", action="store_true", help="keep the lock's server down instead")
    parser.add_argument("--cron", type=int, metavar="CLUSTERS", help="use real cron in so many clusters")
    parser.add_argument("--kinds", type=int, default=len(ticks_cron.FAULTS), help="limit the rows of --cron")
    options = parser.parse_args()
    if options.cron:
        measure_with_cron(options.cron, options.kinds)
        return exit_code()
    plan = Plan(skews={"a": 0.0, "b": -options.skew, "c": options.skew})
    count = -(-options.ticks // plan.jobs_per_round)
    with run_rounds(plan, count, options.seed, server_down=options.server_down) as (rounds, ticker, started):
        report_results(rounds, ticker, started, " with a server down" if options.server_down else "")
    return exit_code()


def report_results(rounds: Rounds, ticker: Ticker, started: dict[str, str], condition: str) -> None:
    """Print the table, the lines, and details of each `once` tick with a wrong start count or history."""
    starts, ticks = ticker.starts(), rounds.ticks("once")
    faults = [rounds.rounds[tick.number].misfortune for tick in ticks]
    counts = [{guard: starts[Tick(guard, tick.job, tick.number)] for guard in COLUMNS} for tick in ticks]
    print(table(list(zip(faults, counts, strict=True))))
    for way, line in started.items():
        print(f"{way}: {line}")
    wrong = [tick for tick in ticks if starts[tick] != 1]
    odd = [tick for tick in ticks if [run["state"] for run in rounds.ledger(tick)] != ["done"]]
    states = Counter(run["state"] for tick in ticks for run in rounds.ledger(tick))
    codes = Counter(ended.code for ended in ticker.ended if ended.tick.way == "once")
    print(f"lease {LEASE}; the latest deed was late by {rounds.agenda.latest_ns / 1e6:.0f} ms")
    print(f"once: the ledger says {dict(states)}; the exit codes were {dict(codes)}")
    for tick in dict.fromkeys([*wrong, *odd]):
        print(rounds.report(tick))
    for guard in ("is-leader", "set-nx"):
        case = f"{COLUMNS[guard]}, missed of {len(ticks)}{condition}"
        record_value(case, sum(count[guard] == 0 for count in counts), "ticks")
    doubled = sum(starts[tick] > 1 for tick in ticks)
    missed, of = len(wrong) - doubled, f"{len(ticks)}{condition}"
    print(f"once: missed {missed}, {check_max(f'`once`, missed of {of}', missed, 0, 'ticks')}")
    print(f"once: twice {doubled}, {check_max(f'`once`, run twice of {of}', doubled, 0, 'ticks')}")


if __name__ == "__main__":
    sys.exit(main())
