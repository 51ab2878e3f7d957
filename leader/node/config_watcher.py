"""Notice a configuration file that would fail at the next restart, while the agent still runs."""

import os
from collections.abc import Awaitable, Callable

from leader.base.fault_log import FaultLog
from leader.base.logs import log
from leader.base.scheduling import run_in_thread
from leader.config.model import Config
from leader.election.rules.reload_policy import ActiveQuorumConfig
from leader.errors import ConfigurationError
from leader.node.reload_check import check_reload


async def watch_configuration(
    path: str,
    load: Callable[[], Config],
    running_quorum: Callable[[], ActiveQuorumConfig],
    sleep: Callable[[], Awaitable[object]],
    publish: Callable[[bool], None],
) -> None:
    """Apply the checks of a reload after each `sleep`, and publish whether they refuse, until cancelled.

    A signal cannot replace this: the file may be changed without a reload, and systemd sends no SIGHUP if
    `leader config check` fails.
    """
    # A pipe cannot be read twice, and settings from the environment cannot change.
    if not os.path.isfile(path):  # noqa: ASYNC240, PTH113 - it was just read; this never raises
        return
    faults, was_refused = FaultLog("%s cannot be checked"), False
    while True:
        await sleep()
        with faults.contain(path):
            try:
                config = await run_in_thread(load)  # a file system or a lookup of a group may hang
                await check_reload(running_quorum(), config)
            except ConfigurationError as error:
                if not was_refused:
                    log.warning("a reload would refuse the configuration file: %s", error)
                was_refused = True
            else:
                was_refused = False
            # The refusal may quote the file, so other nodes and users learn only that there is one.
            publish(was_refused)
