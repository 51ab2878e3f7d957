"""The quorum changes that the chaos lab applies are all allowed by the manual."""

from itertools import islice, pairwise

from leader.config.load import load
from leader.election.configuration import compatibility_key
from tests.chaos.changes import steps
from tests.support.agents import Settings, short_directory

FIRST = Settings([f"redis://i{number}.chaos:6379/0" for number in (1, 2, 3)], "1000ms")
SPARE = "redis://i4.chaos:6379/0"
ONE_ROUND = 8


def test_each_quorum_change_step_is_adjacent_to_previous_one() -> None:
    """Agents with either configuration can therefore share a quorum."""
    with short_directory() as directory:
        file = directory / "leader.toml"
        configurations = []
        for step in (FIRST, *islice(steps(FIRST, SPARE, "1200ms"), ONE_ROUND)):
            file.write_text(step.text("a"))
            configurations.append(compatibility_key(load(str(file))))
    assert all(after.is_adjacent_to(before) for before, after in pairwise(configurations))
    assert [configuration.generation for configuration in configurations] == list(range(1, ONE_ROUND + 2))


def test_quorum_change_cycle_restores_original_servers_and_lease() -> None:
    """The cycle adds a server, removes another one, and changes the lease twice."""
    ended = [step for step in islice(steps(FIRST, SPARE, "1200ms"), ONE_ROUND) if step.previous is None]
    assert [(len(step.urls), step.lease) for step in ended] == [
        (4, "1000ms"),
        (3, "1000ms"),
        (3, "1200ms"),
        (3, "1000ms"),
    ]
    assert ended[-1].urls == FIRST.urls
    assert list(ended[1].urls) == [*FIRST.urls[1:], SPARE] == list(ended[2].urls)
