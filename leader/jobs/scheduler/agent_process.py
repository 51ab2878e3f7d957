"""The agent as a child of `leader cron`."""

import json
import os
import signal
import subprocess
import threading
import time
from contextlib import suppress
from pathlib import Path

from leader.api.claims import OK, RETRY_DELAY_S, exchange, read_head
from leader.base import clock
from leader.base.durations import DAY_S, SECOND_NS
from leader.base.paths import CRON_ROOT_VARIABLE
from leader.base.python_command import python_command
from leader.base.replica import AGENT_SIGNALS, SCHEDULER_PID_VARIABLE
from leader.base.threads import start_with_signals_blocked
from leader.errors import AgentUnreachable
from leader.fastpath import build_request
from leader.guards.processes import die_with_parent
from leader.jobs.crontab.container.output_pipe import CLOSED

LEADER_COMMAND = (*python_command(), "-m", "leader")
PAUSE_REASON = "its container is stopping"


class AgentProcess:
    """Starts the agent, and asks it to hand over."""

    def __init__(self, socket: str, state_directory: Path, log_style: str) -> None:
        """Start the agent. This process must not have a second thread yet.

        Raises:
            OSError: it cannot be started.
        """
        self.is_drained = False
        """Whether the node has handed over, and no scheduled, late or manual run is left on it."""
        self._socket = socket
        environment = {**os.environ, "LEADER_SOCKET": socket, "LEADER_STATE_DIR": str(state_directory)}
        environment[SCHEDULER_PID_VARIABLE] = str(os.getpid())
        environment.pop(CRON_ROOT_VARIABLE, None)  # this crontab can always be scanned
        # Neither a traceback nor a hook's output is JSON, so in that format the scheduler relays all lines.
        self.output_pipe, output = os.pipe() if log_style == "json" else (CLOSED, None)
        self.process = subprocess.Popen(  # noqa: S603 - this program
            [*LEADER_COMMAND, "agent", "--log", log_style],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            env=environment,
            start_new_session=True,  # it must outlast the jobs, so a signal to our group must not reach it
            preexec_fn=_prepare_child,  # noqa: PLW1509 - see the docstring
        )
        if output is not None:
            os.close(output)

    def begin_handover(self) -> None:
        """Pause the node in the background, and set `is_drained` when its runs have ended."""
        start_with_signals_blocked(threading.Thread(target=self._hand_over, name="hand-over", daemon=True))

    def _hand_over(self) -> None:
        body = json.dumps({"reason": PAUSE_REASON, "before_exit": True})
        request = build_request("POST", "/v1/drain-and-pause", body.encode())
        while not self.is_drained:
            # The agent may still be starting. It may also reload, which ends this pause.
            with suppress(AgentUnreachable):
                response = exchange(self._socket, request, clock.now_ns() + DAY_S * SECOND_NS)
                self.is_drained = read_head(self._socket, response)[0] == OK
            time.sleep(RETRY_DELAY_S)


def _prepare_child() -> None:
    # Under a supervisor, the container outlives a killed scheduler. Its agent would lead without a cron.
    # After SIGKILL, the next agent gets the locks at once, and resumes the lease (R5).
    die_with_parent()
    signal.pthread_sigmask(signal.SIG_BLOCK, AGENT_SIGNALS)
