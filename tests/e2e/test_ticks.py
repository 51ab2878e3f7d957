"""`leader once` on three nodes with skewed clocks, with a fault at each tick."""

from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from random import Random

import pytest

from tests.support.agents import Cluster, Settings, quorum_of, short_directory
from tests.support.rounds import Plan, Rounds, make_ticker
from tests.support.ticker import Tick

pytestmark = [pytest.mark.xdist_group("ticks"), pytest.mark.timeout(240)]
PLAN = Plan(round_s=9.5, jobs_per_round=2, skews={"a": 0.0, "b": -0.4, "c": 0.4})
HALVES, FAULT_COUNT = 2, 9
LINE = "leader once {{job}} --gap 16s --wait 6s -- {job} once {{job}}"


def test_each_tick_starts_once_under_leader_and_server_faults(programs: Path) -> None:
    """No tick is repeated or missed. A caller that died after its claim is recorded as interrupted.

    Two clusters run in parallel, each with half of the faults.
    """
    with ThreadPoolExecutor() as pool:
        ticks = list(pool.map(partial(run_faults, programs), range(HALVES)))
    assert sum(ticks) == PLAN.jobs_per_round * FAULT_COUNT


def run_faults(programs: Path, half: int) -> int:
    """Run and check one cluster's half of the faults, and return the number of ticks."""
    with (
        short_directory() as directory,
        quorum_of(3, save=True) as quorum,
        Cluster(directory, Settings(quorum.urls), quorum=quorum) as cluster,
    ):
        ticker = make_ticker(directory, programs, cluster)
        rounds = Rounds(cluster, quorum, ticker, PLAN, Random(half))
        cluster.settle()
        misfortunes = [name for name in rounds.misfortunes.all if name != "none"][half::HALVES]
        rounds.play({"once": LINE.format(job=ticker.job)}, misfortunes)
        starts, ticks = ticker.starts(), rounds.ticks("once")
        wrong = [tick for tick in ticks if starts[tick] != (0 if was_interrupted(rounds, tick) else 1)]
        assert not wrong, "\n".join([*map(rounds.report, wrong), cluster.logs()])
        return len(ticks)


def was_interrupted(rounds: Rounds, tick: Tick) -> bool:
    """Return whether the history shows that the claimant died before the job began, or stopped reporting."""
    return "interrupted" in {run["state"] for run in rounds.ledger(tick)}
