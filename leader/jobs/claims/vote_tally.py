"""The Redis servers' votes on one call of `leader once`, within one leadership."""

from dataclasses import dataclass, field

from leader.election.rules.calls import run_id_of
from leader.election.rules.quorum import JointQuorum
from leader.jobs.claims.runs import RunOperationResult, RunOperationVerdict
from leader.model.runs import RunState


@dataclass(slots=True)
class JobClaimVoteTally:
    """Count the Redis servers' votes on this node's request to start one scheduled run of a job."""

    nonce: str
    node: str
    quorum: JointQuorum
    _confirmed: dict[str, str] = field(default_factory=dict)
    """The servers whose latest reply shows this node as the holder."""
    _granted: dict[str, str] = field(default_factory=dict)
    _already_stored: dict[str, str] = field(default_factory=dict)

    def on_reply(
        self, instance: str, process: str, result: RunOperationResult, *, is_current_holder: bool
    ) -> None:
        """Record a Redis server's reply, replacing its previous vote.

        `is_current_holder` says whether the request asked to confirm the holder of this leadership.
        """
        # Votes carry the server's ID, so that one server under two addresses cannot vote twice.
        server = run_id_of(process)
        # A server that has restarted since its last reply may no longer store the lease or the claim.
        self._confirmed.pop(instance, None)
        self._granted.pop(instance, None)
        self._already_stored.pop(instance, None)
        if result.verdict is RunOperationVerdict.GRANTED:
            self._granted[instance] = server
        elif self._is_stored(result):
            self._already_stored[instance] = server
        elif result.verdict is RunOperationVerdict.HOLDER and is_current_holder:
            self._confirmed[instance] = server

    def on_timeout(self, instance: str) -> None:
        """Discard the confirmation of a Redis server that has stopped replying."""
        # Otherwise servers that are never reachable together could add up to a majority.
        self._confirmed.pop(instance, None)

    def _is_stored(self, result: RunOperationResult) -> bool:
        """Return whether a Redis reply shows that the server already stores this request's run as running."""
        # Only a running run is a granted claim. The same ID may also be stored as missed or interrupted.
        # And a caller may have copied the ID from another node's claim.
        return result.verdict is not RunOperationVerdict.STARTED and any(
            (run.nonce, run.node, run.state) == (self.nonce, self.node, RunState.RUNNING)
            for run in result.runs
        )

    def needs_grant(self, instance: str) -> bool:
        """Return whether the Redis server `instance` has yet to grant this claim."""
        return instance not in self._granted and instance not in self._already_stored

    @property
    def is_holder_confirmed(self) -> bool:
        """Whether a majority of Redis servers shows this node as the holder, or already stores the claim."""
        # A server that stores the claim is not asked again, so its confirmation would never come.
        return self.quorum.has_majority(self._confirmed | self._already_stored | self._granted)

    @property
    def is_written(self) -> bool:
        """Whether at least one Redis server is known to have granted this claim."""
        return bool(self._granted or self._already_stored)

    def is_won(self, *, leads: bool) -> bool:
        """Return whether a majority of Redis servers has granted this claim.

        Without the lease (`leads`), a grant counts only once a later reply shows the claim as stored. An
        agent that wakes up finds the grants from before its freeze, but another node may have repeated the
        run since, after a loss of data.
        """
        stored = self._already_stored
        return self.quorum.has_majority(stored | self._granted) and (
            leads or self.quorum.has_majority(stored)
        )
