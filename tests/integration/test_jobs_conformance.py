"""`jobs.lua` on real servers behaves like its simulation model, and the comparison detects mutants of it."""

from collections.abc import Callable, Iterator

import pytest

from tests.integration.instances_on_servers import servers
from tests.integration.jobs_comparison import JOBS_LUA, JobsComparison, ModelMismatchError, jobs_comparison
from tests.integration.jobs_outcomes import Outcome
from tests.integration.jobs_script_mutants import SCRIPT_MUTANTS, ScriptMutant
from tests.integration.sequences import ServerFault
from tests.support.redis_servers import RedisServers
from tests.support.servers import PROGRAMS

pytestmark = pytest.mark.stage("timing")

SEEDS = range(3)
STEPS = 300


@pytest.fixture(scope="module")
def embedded_server() -> Iterator[RedisServers]:
    """The one server that is always installed."""
    with servers("valkey", save=True) as server:
        yield server


async def compare_all_seeds(comparison: JobsComparison) -> None:
    """Run the sequences. The script and its mutants get the same ones, so only a mutation can differ."""
    for seed in SEEDS:
        await comparison.run(seed, STEPS)


@pytest.mark.parametrize("program", PROGRAMS)
async def test_script_matches_model_in_every_outcome(program: str, figures: Callable[[str], None]) -> None:
    """Replies, stored runs and notifications agree after each step, and no outcome or fault is left out."""
    with servers(program, save=True) as server:
        async with jobs_comparison(server) as comparison:
            await compare_all_seeds(comparison)
    [(rarest, count)] = comparison.outcomes.most_common()[-1:]
    figures(
        f"{comparison.client.server}: {comparison.outcomes.total()} outcomes, "
        f"{comparison.pair.faults.total()} faults; the rarest outcome is {rarest.name.lower()}: {count}"
    )
    assert set(comparison.outcomes) == set(Outcome)
    assert set(comparison.pair.faults) == set(ServerFault)


@pytest.mark.parametrize("mutant", SCRIPT_MUTANTS, ids=lambda mutant: mutant.name)
async def test_comparison_detects_mutant(embedded_server: RedisServers, mutant: ScriptMutant) -> None:
    """Only a mismatch counts as detection. A Lua error in the mutant fails this test."""
    async with jobs_comparison(embedded_server, mutant.apply(JOBS_LUA)) as comparison:
        with pytest.raises(ModelMismatchError):
            await compare_all_seeds(comparison)
