"""Rendering of RESULTS.md from the recorded figures; `published` selects the rows."""

from collections.abc import Iterator, Sequence

from tests.benchmarks.published import COMPARISONS, METHODS, OTHER_NODE, OTHERS, SAME_NODE, PublishedRow
from tests.benchmarks.rows import OWN, Figure, Row, number
from tests.benchmarks.runs import Run

TEMPLATE = """\
# Benchmarks

`make bench` takes about 150 minutes and writes this page. It needs root, and the Debian packages etcd-server,
etcd-client, nftables and apache2-utils. All figures are in `data/`. [FAULT_RUNS.md](FAULT_RUNS.md) counts
the runs that are missed or repeated under faults. Unless a row says otherwise, times are
medians, memory is resident size, and CPU is a share of one core. A sample size is a count of
repetitions, or the time for which a row was observed.

![Bar charts of the main comparisons](results.svg)

## Compared with etcd, a Redis lock and flock

{comparisons}

- Each row comes from one run, over loopback. `leader` and etcd have three servers each. etcd
  writes to disk; the Redis servers do not. `SET NX PX` is redis-py's lock on one server, polled every 100 ms.
- Failover and hand-over are timed from the signal to the leader's process until another node reports that it
  leads: an agent on its event stream, `etcdctl lock` and `elect` on their output. In a hand-over, all
  systems of a row take turns in the same run.
- The time to a leader is measured with TLS and a 2 s lease. It runs from the end of the outage until a client
  reports a leadership that lasts, and is 0 if the earlier leader never gave up. In a restart, the servers are
  down for 3 s; Redis returns empty, etcd with its data. An `etcdctl lock` that exits is restarted at once.
- A daemon that has run for a minute is timed from SIGKILL until a new copy runs. For the other node, it stays
  broken on the first. `leader run --service` covers both cases: it moves after three failed restarts.
  `etcdctl lock` has waiters on both other nodes, and a shell loop with a 1 s delay for each case: inside
  the lock, which never moves the daemon, or around it, which moves it at every crash.
- `is-leader` is a shell script that reads local files on the leader, and starts Python on a follower. The
  other commands query a server.
- An agent is compared with `etcdctl lock`, and a Redis server with an etcd server. Each figure is the
  highest of the three processes. On a busy virtualization host, all idle CPU figures can be several times
  as high, so compare them within a row.
- A job's figures cover all its processes from start to exit, as proportional set size, without the agent.
  Starting Python takes about half of the CPU time, and loading modules most of the rest.

## Reliability, scale and response times

{others}

- Outside cron, `is-leader` takes turns with the previous release's, on nodes that have 20 claiming lines.
- A claiming call takes turns with `leader-once` under Debian's cron. Each is timed from its call until its
  job starts, and its memory is that of its largest process. The 200 lines run on one node, and their
  latest start counts from the due time, so it includes the second that cron itself waits.
- In the rows with waiting jobs, each agent has its unit's `CPUWeight` against the jobs. Without a weight,
  they share one control group, as in a container. Both nodes' jobs run on the same two cores.
- The four kinds of stress run together for 15 minutes, each at leases of 1, 2, 5 and 10 s. Their 48 agents
  and 48 servers compete for the same cores, so the shortest lease depends on the machine.
- Most commands load typer, and with it pydantic. The guards do not.
{notes}
"""


def page(runs: Sequence[Run], rows: Sequence[Row]) -> str:
    """Render the whole page."""
    return TEMPLATE.format(
        comparisons="\n".join(_table(COMPARISONS, runs, rows, with_peers=True)),
        others="\n".join(_table(OTHERS, runs, rows, with_peers=False)),
        notes="\n".join(_notes(runs)),
    )


def _table(
    entries: Sequence[PublishedRow], runs: Sequence[Run], rows: Sequence[Row], *, with_peers: bool
) -> Iterator[str]:
    steps = {run.step for run in runs}
    columns = ["Measurement", *([OWN, "Others"] if with_peers else ["Result"]), "Goal", "Lease", "Samples"]
    yield _line(columns)
    yield _line(["---"] * len(columns))
    for entry in entries:
        matches = [row for row in rows if row.case == entry.case]
        own = next((row for row in matches if row.who == OWN), None)
        if own is None or entry.step not in steps:
            continue
        peers = "; ".join(f"{row.who}: {_values(entry, row)}" for row in matches if row is not own)
        goals = "; ".join(_goal(figure) for figure in _figures(entry, own) if figure.reached is not None)
        result = _values(entry, own) + (f" ({entry.remark})" if entry.remark else "")
        method = METHODS[entry.step].lease, _samples(entry, own)
        yield _line([entry.label, result, *([peers] if with_peers else []), goals, *method])


def _samples(entry: PublishedRow, row: Row) -> str:
    recorded = (number(figure.value) for figure in row.figures if figure.name == "of")
    return next(recorded, entry.samples or METHODS[entry.step].samples)


def _line(cells: Sequence[str]) -> str:
    return "| " + " | ".join(cell.replace("|", r"\|") for cell in cells) + " |"


def _figures(entry: PublishedRow, row: Row) -> list[Figure]:
    return [figure for figure in row.figures if figure.name in entry.figures]


def _values(entry: PublishedRow, row: Row) -> str:
    return ", ".join(map(_value, _figures(entry, row))) or row.how


def _value(figure: Figure) -> str:
    return f"{_prefix(figure)}{number(figure.value)} {figure.unit}".strip()


def _goal(figure: Figure) -> str:
    return f"{_prefix(figure)}{figure.bound}: {'met' if figure.reached else '**missed**'}"


def _prefix(figure: Figure) -> str:
    return (
        f"{figure.name} " if figure.name in ("p99", "worst", "slowest probe", SAME_NODE, OTHER_NODE) else ""
    )


def _environments(runs: Sequence[Run]) -> dict[str, list[str]]:
    """Return the notes about machines and software. Only steps that differ from the majority are named."""
    steps: dict[str, list[str]] = {}
    for run in runs:
        steps.setdefault(f"{run.machine}; {run.versions}", []).append(run.step)
    environments = sorted(steps, key=lambda environment: -len(steps[environment]))
    return {
        f"Except {', '.join(steps[environment])}" if index else "Measured on": [environment]
        for index, environment in enumerate(environments)
    }


def _notes(runs: Sequence[Run]) -> Iterator[str]:
    notes = {
        **_environments(runs),
        "Measured with few repetitions (`QUICK=1`)": [run.step for run in runs if run.quick],
        "Failed, so figures are missing": [run.step for run in runs if not run.is_complete],
    }
    return (f"- {title}: {'; '.join(dict.fromkeys(items))}" for title, items in notes.items() if items)
