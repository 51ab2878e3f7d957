"""A client that waits for its agent drops the call at a large step of the wall clock."""

import pytest

from leader.api.claims import Headers, JobClaimRetryState, JobInvocation, claim_with_retries
from leader.base import clock
from leader.base.durations import SECOND_NS
from leader.errors import AgentUnreachable, Undecided

GRANT = b"HTTP/1.1 200 OK\r\nLeader-Claim: yours\r\n\r\n"


async def claim_across_step(
    monkeypatch: pytest.MonkeyPatch, step_s: int, gap_s: int, *, manual: bool = False
) -> Headers:
    """Claim a run from an agent that starts, and grants it, only after the clock was stepped."""
    real_wall_ns, has_stepped = clock.wall_ns, False

    async def send(_path: str, _request: bytes, _deadline_ns: int) -> bytes:
        if not has_stepped:
            raise AgentUnreachable("the agent is not running")
        return GRANT

    async def step_clock(_delay_s: float) -> None:
        nonlocal has_stepped
        has_stepped = True
        monkeypatch.setattr(clock, "wall_ns", lambda: real_wall_ns() + step_s * SECOND_NS)

    call = JobInvocation("leader.sock", "backup", "default", manual=manual)
    return await claim_with_retries(JobClaimRetryState(call, {}, gap_s * 1000, 30_000), send, step_clock)


@pytest.mark.parametrize("step_s", [60, -60, -2 * 365 * 24 * 3600])
async def test_step_beyond_the_gap_drops_the_call(monkeypatch: pytest.MonkeyPatch, step_s: int) -> None:
    """The agent started after the step, so it cannot know that the call's time is outdated."""
    with pytest.raises(Undecided, match="clock was stepped"):
        await claim_across_step(monkeypatch, step_s, gap_s=45)


@pytest.mark.parametrize(
    ("step_s", "gap_s", "manual"), [(-30, 45, False), (600, 3600, False), (2, 0, False), (600, 45, True)]
)
async def test_smaller_step_or_manual_run_keeps_the_call(
    monkeypatch: pytest.MonkeyPatch, step_s: int, gap_s: int, *, manual: bool
) -> None:
    """Such a call still matches the other calls of its run, or belongs to no scheduled run."""
    response = await claim_across_step(monkeypatch, step_s, gap_s, manual=manual)
    assert response["leader-claim"] == "yours"
