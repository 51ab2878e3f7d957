"""Which replies count as votes for a claim."""

import pytest

from leader.election.rules.quorum import JointQuorum
from leader.jobs.claims.runs import RunOperationResult, RunOperationVerdict
from leader.jobs.claims.vote_tally import JobClaimVoteTally
from leader.model.runs import RunState
from tests.unit.jobs.claims.claim_driver import NAMES, claim_request, other_run

OWN_RUN = claim_request().run(RunState.RUNNING)
GRANTED = RunOperationResult(RunOperationVerdict.GRANTED, (OWN_RUN,))
STORED = RunOperationResult(RunOperationVerdict.SEEN, (other_run(), OWN_RUN))
CONFIRMED = RunOperationResult(RunOperationVerdict.HOLDER, ())
EMPTY = RunOperationResult(RunOperationVerdict.NOT_HOLDER, ())


def tally_after(*results: RunOperationResult) -> JobClaimVoteTally:
    """Return the tally after two of three servers have each sent these replies."""
    tally = JobClaimVoteTally(OWN_RUN.nonce, OWN_RUN.node, JointQuorum((NAMES,)))
    for result in results:
        for name in "12":
            tally.on_reply(name, name, result, is_current_holder=True)
    return tally


@pytest.mark.parametrize(
    ("result", "wins_as_leader", "wins_as_follower"),
    [
        pytest.param(GRANTED, True, False, id="granted"),
        pytest.param(STORED, True, True, id="already stored"),
        pytest.param(CONFIRMED, False, False, id="only confirmed"),
        pytest.param(RunOperationResult(RunOperationVerdict.STARTED, (OWN_RUN,)), False, False, id="refused"),
        pytest.param(
            RunOperationResult(RunOperationVerdict.SEEN, (other_run(),)), False, False, id="other run"
        ),
        pytest.param(
            RunOperationResult(RunOperationVerdict.SEEN, (claim_request().run(RunState.INTERRUPTED),)),
            False,
            False,
            id="stored as interrupted",
        ),
    ],
)
def test_claim_wins_only_if_a_majority_has_it_as_running(result, wins_as_leader, wins_as_follower) -> None:
    """Without the leadership, only a claim that was stored before counts."""
    tally = tally_after(result)
    assert (tally.is_won(leads=True), tally.is_won(leads=False)) == (wins_as_leader, wins_as_follower)
    assert (tally.is_written, tally.needs_grant("1")) == (wins_as_leader, not wins_as_leader)


@pytest.mark.parametrize("earlier", [GRANTED, STORED, CONFIRMED])
def test_later_reply_replaces_a_servers_vote(earlier) -> None:
    """The server has restarted without its data."""
    assert tally_after(earlier).is_holder_confirmed
    tally = tally_after(earlier, EMPTY)
    assert (tally.is_holder_confirmed, tally.is_written) == (False, False)
