"""The fencing token that `leader run` passes in the environment. This module sends no requests."""

import os
from collections.abc import Mapping
from dataclasses import dataclass

from leader.clock import SECOND_MS
from leader.errors import UsageError
from leader.protocol.snapshot import Leadership


@dataclass(frozen=True, slots=True)
class Token:
    """An election and the term in which this node led it."""

    election: str
    term: int

    def doubt(self, answer: Leadership, for_s: float = 0) -> str:
        """Explain why this token is not valid for another `for_s` seconds.

        Return an empty string if it is.
        """
        mine = f"{self.election} with term {self.term}"
        if not answer.leader:
            return (
                f"this node no longer leads {mine}; {answer.who('does')}: stop, and let the next leader do it"
            )
        if answer.term != self.term:
            return f"this node no longer leads {mine} but with {answer.term}: stop, and restart in that term"
        if answer.remaining_ms < for_s * SECOND_MS:
            left = f"{answer.remaining_ms / SECOND_MS:.3f} s more"
            return f"this node leads {mine}, but only for {left}: ask for less than {for_s:g} s, or wait"
        return ""

    def may_come_back(self, answer: Leadership) -> bool:
        """Return whether a negative response may come from a restarted agent that has yet to resume."""
        return not answer.leader and answer.term <= self.term and answer.holder in ("", answer.node)


def token(environ: Mapping[str, str], election: str | None = None, term: int | None = None) -> Token:
    """Build a fencing token from the arguments, taking missing values from the environment.

    Raises:
        UsageError: there is no term, or the one in the environment is that of another election.
    """
    own = environ.get("LEADER_ELECTION")
    if term is not None:
        return Token(election or own or "default", term)
    if own and election and own != election:
        raise UsageError(
            f"LEADER_TERM is the term of {own!r} and not of {election!r}: leave out the election, "
            "or give the term"
        )
    text = environ.get("LEADER_TERM", "")
    if not (text.isascii() and text.isdecimal()):
        said = f"LEADER_TERM is {text!r} and not a number" if text else "LEADER_TERM is not set"
        raise UsageError(f"{said}: start this program with `leader run`, or give the term")
    return Token(election or own or "default", int(text))


def own_work(environ: Mapping[str, str], election: str) -> dict[str, int | str]:
    """Return the step-down fields that keep a drain from waiting for the calling command itself."""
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
    return token(os.environ).term
