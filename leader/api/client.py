"""The blocking client for querying and controlling the local agent, using only the standard library.

Every request has a deadline.
Rule R6 in `leader/election/rules/__init__.py` defines how long a response is valid.
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from http import HTTPStatus
from typing import Any

from leader.api.claims import JobInvocation, run_blocking, sleep_blocking
from leader.api.guard import BLOCK_QUERY, HandoverGuardConnection
from leader.api.once import (
    DEFAULT_GAP_S,
    ClaimedTick,
    JobClaimOptions,
    JobRunReporter,
    Overlap,
    claim_for_this_process,
    decode_claimed_tick,
)
from leader.api.operations import DEFAULT_HANDOVER_TIMEOUT_S, LeadershipWaitState, SyncAsyncClientBase
from leader.api.process_lock import LockPath, ProcessLock
from leader.api.queries import DEFAULT_TIMEOUT_S, ReadOnlyAgentClient
from leader.api.run_reporting import JobRunReportBuilder
from leader.api.transport import open_socket, open_stream, parse_json_object, send_request, unreachable_error
from leader.api.watch import LeadershipLossNotifier, Leading, OnLoss
from leader.base.snapshot import LeadershipStatus
from leader.errors import AgentUnreachable
from leader.fastpath import quote


class Client(ReadOnlyAgentClient, SyncAsyncClientBase[HandoverGuardConnection]):
    """Blocking client for one agent. It keeps no connection between requests, and threads may share it.

    A `with` block belongs to the process that entered it. A forked child neither ends nor prolongs it.
    """

    def is_leader(self, election: str = "default") -> bool:
        """Return whether this node leads the election now.

        Raises:
            UnknownElection: the election does not exist.
            AgentUnreachable: the state is unknown; this node may still lead.
        """
        return self.leadership(election).leader

    def leadership(self, election: str = "default") -> LeadershipStatus:
        """Return this node's leadership state, with `remaining_ms` as of now.

        Raises:
            UnknownElection: the election does not exist.
            AgentUnreachable: the response is missing or stale.
        """
        return run_blocking(self._leadership(election))

    def check(
        self, election: str | None = None, *, term: int | None = None, for_s: float = 0
    ) -> LeadershipStatus:
        """Verify that this node is still the leader, and return its leadership status.

        The node must lead in `term`, the number of one leadership period, and its lease must last at least
        `for_s` more seconds. `election` and `term` default to the environment set by `leader run`. If the
        agent has just restarted, the request is retried until the client's timeout.

        Raises:
            LeadershipLost: this node does not lead in that term, or its lease ends too soon.
            UsageError: no term was given or inherited, or the election does not exist.
            AgentUnreachable: the state is unknown; this node may still lead.
        """
        return run_blocking(self._check(election, term, for_s))

    def events(self) -> Iterator[dict[str, object]]:
        """Yield the agent's current status, then an event for each change, until the agent disconnects.

        There is no idle timeout.

        Raises:
            AgentUnreachable: the connection failed, or the response is invalid.
        """
        try:
            with open_stream(self.socket_path, "/v1/events", self._deadline_ns()) as (status, lines):
                if status != HTTPStatus.OK:
                    reason = parse_json_object(b"".join(lines)).get("error")
                    raise AgentUnreachable(f"the agent does not report its changes: {reason}")
                yield from map(json.loads, lines)
        except (OSError, ValueError) as error:
            raise unreachable_error(self.socket_path, error) from error

    def wait(
        self, election: str = "default", *, any_node: bool = False, timeout: float | None = None
    ) -> LeadershipStatus | None:
        """Wait until this node (or with `any_node`, any node) leads.

        Return the leadership, or None on timeout.

        `timeout` is in seconds: None waits forever, 0 checks once. Requests are retried while the agent is
        down.

        Raises:
            UnknownElection: the election does not exist.
            AgentUnreachable: the agent never responded before the timeout.
        """
        return run_blocking(self._wait(election, timeout, any_node=any_node))

    @contextmanager
    def run_while_leader(
        self,
        election: str = "default",
        *,
        timeout: float | None = None,
        grace: float | None = None,
        on_loss: OnLoss | None = None,
        lock_file: LockPath | None = None,
    ) -> Iterator[Leading]:
        """Wait until this node leads, then run the `with` block while monitoring the leadership.

        When the block must stop, a background thread sets the `lost` event of the yielded object and calls
        `on_loss(reason)`. A thread cannot be killed, so the block must then end itself within `grace` seconds
        (default: a third of the lease).

        The block is told to stop if the lease has only `grace` seconds left, or if the agent hands the
        leadership over. A hand-over waits for the block, at most until the lease expires. An agent restart
        has no effect if the agent recovers its lease in time.

        All processes of the leading node may be in such a block at once. Of those that pass the same
        `lock_file`, only one is; the others wait until it leaves the block or dies.

        `timeout` limits the wait for leadership, in seconds: None waits forever, 0 checks once. Exceptions
        from the block propagate.

        Raises:
            TimeoutError: this node did not lead in time, or `lock_file` stayed locked.
            LeadershipLost: the block returned after the leadership was lost, so its work may be incomplete.
            UnknownElection: the election does not exist.
            UsageError: `grace` is negative or longer than half of the lease, or `lock_file` is unusable.
            AgentUnreachable: the agent never responded before the timeout.
        """
        with ProcessLock(lock_file) as lock:
            guard, response, policy = run_blocking(
                self._wait_to_lead(election, LeadershipWaitState(timeout), grace, lock)
            )
            with LeadershipLossNotifier(
                self._query_leadership, self.socket_path, guard, response, policy, on_loss
            ) as watch:
                yield watch.leading

    @contextmanager
    def once(
        self,
        job: str,
        *,
        gap: float = DEFAULT_GAP_S,
        wait: float | None = None,
        election: str = "default",
        overlap: Overlap = "allow",
        rerun_interrupted: bool = False,
    ) -> Iterator[ClaimedTick | None]:
        """Choose one node of the cluster to execute a scheduled run of `job` in a `with` block.

        Every node calls `with client.once(job) as tick:` at the same scheduled time, as with `leader once`.
        The leader claims the run and gets it as `tick`. The other nodes get None and must skip the work.
        With `overlap="skip"`, the leader also gets None while the previous run is active.

        Without a leader, the call waits up to `wait` seconds. The default is the longer of 30 s and two lease
        periods, but at most `gap` minus 15 s. A claim prevents a second start for `gap` seconds, even after
        the block has ended.

        The run is recorded as done if the block returns, stopped if it raises LeadershipLost, and failed
        otherwise. Exceptions propagate. Recording waits up to 10 s for an unreachable agent. If the program
        dies, the run is shown as interrupted. Another node retries it only with `rerun_interrupted`, so that
        option can make a run start twice.

        The block keeps running if its node loses the leadership. To prevent that, call
        `check(tick.election, term=tick.term)` before each step.

        Raises:
            Undecided: no node claimed the run in time, or the outcome is unknown; a retry may succeed.
            Refused: this user may not run jobs; the message explains the fix.
            UsageError: an argument is invalid.
            UnknownElection: the election does not exist.
            AgentUnreachable: the agent never responded before the timeout.
        """
        call = JobInvocation(self.socket_path, job, election)
        attempt = JobClaimOptions(gap, wait, overlap, rerun_interrupted).create_attempt(call)
        tick = decode_claimed_tick(call, claim_for_this_process(attempt))
        if tick is None:
            yield None
        else:
            with JobRunReporter(JobRunReportBuilder(call, tick.term, open_socket)):
                yield tick

    # Control requests return once they have taken effect, so they may take longer than queries.

    def step_down(
        self,
        election: str = "default",
        *,
        to: str | None = None,
        drain: bool = False,
        force: bool = False,
        timeout: float = DEFAULT_HANDOVER_TIMEOUT_S,
    ) -> dict[str, Any]:
        """Hand the leadership over to another node, and return the agent's response.

        `to` names the successor; by default, the best candidate is chosen. `drain` first waits up to
        `timeout` seconds for the election's jobs on this node to finish. `force` steps down even if no other
        node seems able to lead. The call returns once this node has stopped leading.

        Raises:
            Refused: this node does not lead, there is no successor, or permission was denied.
            UnknownElection: there is no election of that name.
            AgentUnreachable: the agent did not respond, so the outcome is unknown.
        """
        operation = self._step_down(election, to, timeout, drain=drain, force=force)
        return run_blocking(operation)

    def pause(
        self, reason: str = "", for_ms: int | None = None, *, timeout: float | None = None
    ) -> dict[str, Any]:
        """Keep this node from leading, and return the agent's response.

        The pause ends when `resume` is called, or after `for_ms` milliseconds if that is given.

        Raises:
            Refused: permission was denied, or the pause could not be saved.
            AgentUnreachable: the agent did not respond, so the outcome is unknown.
        """
        return run_blocking(self._send_control("/v1/pause", {"reason": reason, "for_ms": for_ms}, timeout))

    def resume(self, *, timeout: float | None = None) -> bool:
        """Allow this node to lead again; return False if it was not paused.

        Raises:
            Refused: permission was denied, or the pause could not be removed.
            AgentUnreachable: the agent did not respond, so the outcome is unknown.
        """
        return bool(run_blocking(self._send_control("/v1/resume", {}, timeout))["resumed"])

    def forget(self, node: str, *, timeout: float | None = None) -> None:
        """Remove a decommissioned node from the cluster's list of nodes.

        Raises:
            Refused: the node is alive or unknown, permission was denied, or a Redis server did not reply.
            AgentUnreachable: the agent did not respond, so the outcome is unknown.
        """
        run_blocking(self._send_control(f"/v1/nodes/{quote(node)}/forget", {}, timeout))

    # Blocking I/O for the shared operations.

    async def _fetch(self, path: str, deadline_ns: int, body: bytes | None = None) -> tuple[int, bytes]:
        return send_request(self.socket_path, path, deadline_ns, body)

    async def _open_guard(self, election: str, deadline_ns: int) -> HandoverGuardConnection:
        return HandoverGuardConnection(
            self.socket_path, election, deadline_ns, query=BLOCK_QUERY, open_socket=open_socket
        )

    async def _sleep(self, delay_s: float) -> None:
        await sleep_blocking(delay_s)


def is_leader(election: str = "default", *, timeout: float = DEFAULT_TIMEOUT_S) -> bool:
    """Return whether this node leads the election now, locating the agent as `leader is-leader` does.

    This only asks, even in a cron job. To claim a scheduled run, use `once`.

    Raises:
        UnknownElection: the election does not exist.
        AgentUnreachable: the state is unknown; this node may still lead.
    """
    return Client(timeout=timeout).is_leader(election)


def check(election: str | None = None, *, term: int | None = None, for_s: float = 0) -> LeadershipStatus:
    """Verify that this node still leads in the term under which this program was started.

    Calls `Client.check` on the agent that `leader run` names in the environment.

    Raises:
        LeadershipLost: this node does not lead in that term, or its lease ends too soon.
        UsageError: no term was given or inherited, or the election does not exist.
        AgentUnreachable: the state is unknown; this node may still lead.
    """
    return Client().check(election, term=term, for_s=for_s)
