"""The fencing token that `leader run` passes in the environment. This module sends no requests."""

import os
from collections.abc import Mapping

from leader.base.durations import SECOND_MS
from leader.base.immutable import immutable
from leader.base.snapshot import LeadershipStatus
from leader.errors import UsageError


@immutable
class FencingToken:
    """An election's name and term (increasing leadership number), used to reject work of a former leader."""

    election: str
    term: int

    def invalid_reason(self, response: LeadershipStatus, for_s: float = 0) -> str:
        """Return the reason why this token is no longer valid, or an empty string if it is valid.

        It is valid if the agent's `response` shows that this node leads in the token's term, with at least
        `for_s` seconds of its lease left.
        """
        description = f"{self.election} with term {self.term}"
        if not response.leader:
            return (
                f"this node no longer leads {description}; {response.describe_leader('does')}: "
                "stop, and let the next leader do it"
            )
        if response.term != self.term:
            return (
                f"this node no longer leads {description} but with {response.term}: "
                "stop, and restart in that term"
            )
        if response.remaining_ms < for_s * SECOND_MS:
            left = f"{response.remaining_ms / SECOND_MS:.3f} s more"
            return (
                f"this node leads {description}, but only for {left}: ask for less than {for_s:g} s, or wait"
            )
        return ""

    def may_resume(self, response: LeadershipStatus) -> bool:
        """Return whether a "not leader" response may be temporary, because no other node has taken over.

        A restarted agent responds this way until it has recovered its lease.
        """
        return not response.leader and response.term <= self.term and response.holder in ("", response.node)


def resolve_token(
    environ: Mapping[str, str], election: str | None = None, term: int | None = None
) -> FencingToken:
    """Build a fencing token from the arguments, taking missing values from the environment.

    Raises:
        UsageError: `term` is None, and `LEADER_TERM` is missing, invalid or belongs to another election.
    """
    own = environ.get("LEADER_ELECTION")
    if term is not None:
        return FencingToken(election or own or "default", term)
    if own and election and own != election:
        raise UsageError(
            f"LEADER_TERM is the term of {own!r} and not of {election!r}: leave out the election, "
            "or give the term"
        )
    text = environ.get("LEADER_TERM", "")
    if not (text.isascii() and text.isdecimal()):
        problem = f"LEADER_TERM is {text!r} and not a number" if text else "LEADER_TERM is not set"
        raise UsageError(f"{problem}: start this program with `leader run`, or give the term")
    return FencingToken(election or own or "default", int(text))


def drain_exemption(environ: Mapping[str, str], election: str) -> dict[str, int | str]:
    """Return the fields that identify the calling job in a step-down request.

    Without them, a job that runs `leader step-down --drain` would wait for itself to finish.
    """
    text = environ.get("LEADER_TERM", "")
    if environ.get("LEADER_ELECTION") != election or not (text.isascii() and text.isdecimal()):
        return {}
    job = environ.get("LEADER_JOB")
    return {"within_term": int(text)} | ({"within_job": job} if job else {})


def term() -> int:
    """Return the term under which `leader run` started this program, for use as a fencing token.

    The value comes from the environment and may be out of date; `leader.check()` verifies it.

    Raises:
        UsageError: the program was not started under a leadership.
    """
    return resolve_token(os.environ).term
