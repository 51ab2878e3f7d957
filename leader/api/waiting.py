"""The client side of a wait after the claim. The agent decides; see `leader/jobs/waiting`.

Only a run with a parent or a lock loads this module.

The guard polls, so its wait survives a restart of the agent. Between polls, the agent wakes it when the
answer changes.
"""

import os

from leader.api.claims import OK, SERVER_ERROR, JobInvocation, exchange, read_head
from leader.api.job_settings import JobSettings
from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from leader.base.sanitize import is_valid_name
from leader.errors import AgentUnreachable
from leader.model.stop_causes import StopCause, StopReason

LOCK_HOLDERS_VARIABLE = "LEADER_LOCK_HOLDERS"
"""The IDs of the enclosing runs that hold a lock. A run that waited for one of them would deadlock."""
MAX_ENCLOSING_RUNS = 10
TURN_SYNC_TIMEOUT_S = 8
"""How long the agent may take to confirm a turn with a majority, which needs several round trips."""
REQUEST_TIMEOUT_NS = (TURN_SYNC_TIMEOUT_S + 2) * SECOND_NS
RETRY_DELAY_NS, POLL_INTERVAL_NS = 2 * SECOND_NS, 10 * SECOND_NS
NO_RESPONSE = StopReason("waiting for the agent")


class RunTurnClient:
    """Asks the agent whether the command of a claimed run may start."""

    def __init__(self, call: JobInvocation, settings: JobSettings) -> None:
        inherited = os.environ.get(LOCK_HOLDERS_VARIABLE, "").split(",")
        self._enclosing_runs = list(filter(is_valid_name, inherited))[-MAX_ENCLOSING_RUNS:]
        self._call = call
        self._settings = settings
        self._request_count = 0
        self._will_be_woken = False

    def job_environment(self) -> dict[str, str]:
        """Return the variables by which a guard inside the command recognizes this run."""
        holders = ",".join((*self._enclosing_runs, self._call.nonce))
        return {LOCK_HOLDERS_VARIABLE: holders} if self._settings.has_lock else {}

    def next_poll_ns(self, *, is_connected: bool) -> int:
        """Return when to ask again. A guard without its connection cannot be woken, and must reconnect."""
        return now_ns() + (POLL_INTERVAL_NS if self._will_be_woken and is_connected else RETRY_DELAY_NS)

    def request_turn(self) -> StopReason | None:
        """Return None if the command may start now, or else the reason. Only one with a cause is final."""
        self._request_count += 1
        self._will_be_woken = False
        fields = {
            "settings": self._settings.fields,
            "number": self._request_count,
            "enclosing_runs": ",".join(self._enclosing_runs),
        }
        path, deadline_ns = self._call.path, now_ns() + REQUEST_TIMEOUT_NS
        try:
            status, headers = read_head(path, exchange(path, self._call.request("turn", fields), deadline_ns))
        except AgentUnreachable:
            return NO_RESPONSE
        # After a freeze the response is too old to act on, since the node may have lost the lock meanwhile.
        if status >= SERVER_ERROR or now_ns() > deadline_ns:
            return NO_RESPONSE
        if status == OK:
            return None
        self._will_be_woken = "leader-waiting" in headers
        cause = "" if self._will_be_woken else headers.get("leader-stop-cause", StopCause.WAIT_REFUSED)
        return StopReason(headers.get("leader-error", f"the agent responded with status {status}"), cause)
