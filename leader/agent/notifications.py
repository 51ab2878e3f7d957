"""Formatting and delivery of `[jobs] on_trouble` notifications.

Only the leader sends them, so the cluster alerts once. `leader/protocol/notification_policy.py` decides
which are due.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence

from leader import clock
from leader.agent.hooks import carry_out
from leader.protocol import notification_policy
from leader.protocol.notification_policy import News, Teller
from leader.protocol.runs import Job, KnownRun, RunState

MESSAGE_TIMEOUT_S = 30
LONGEST_TEXT = 100_000
"""The kernel starts no command with a variable of more than 128 KiB. Source: MAX_ARG_STRLEN, execve(2)."""
LOOKS = 4
"""How many times per minute to check for due notifications."""
NAMED = 3
"""How many jobs a summary names."""
WENT = {
    RunState.FAILED: "failed",
    RunState.STOPPED: "was stopped",
    RunState.INTERRUPTED: "was interrupted",
    RunState.MISSED: "was missed",
    RunState.DONE: "has recovered",
}


class Messages:
    """Send notifications about failing and recovered jobs to each `on_trouble` command."""

    def __init__(
        self,
        commands: Sequence[str],
        environment: Mapping[str, str],
        led: Callable[[], Iterable[tuple[Job, Sequence[KnownRun]]]],
    ) -> None:
        """Set up the receivers. `led_jobs` returns the recent runs of the jobs that this node leads."""
        self._tellers = [(command, Teller(notification_policy.MINUTE_NS)) for command in commands]
        self._environment = environment
        self._led = led

    @property
    def problem(self) -> str:
        """A warning if notifications cannot be delivered, or an empty string."""
        is_away = any(teller.failures for _, teller in self._tellers)
        return "alerts about failing jobs cannot be delivered: see the agent's log" if is_away else ""

    async def run(self) -> None:
        """Send due notifications until cancelled."""
        while self._tellers:
            await asyncio.sleep(notification_policy.MINUTE_NS / LOOKS / 1e9)
            for command, teller in self._tellers:
                news = teller.due(self._led(), clock.now_ns())
                if news:
                    words = {"LEADER_SUMMARY": summary(news), "LEADER_TEXT": text(news)}
                    is_told = await carry_out(
                        command,
                        MESSAGE_TIMEOUT_S,
                        {**self._environment, **words},
                        {"jobs": len(news)},
                        limit=f"{MESSAGE_TIMEOUT_S}s",
                        leaves_nothing=True,
                    )
                    teller.ended(news, clock.now_ns(), is_told=is_told)


def summary(news: Sequence[News]) -> str:
    """Summarize the notifications in one line for a chat or pager."""
    if len(news) == 1:
        return what(news[0])
    wrong = [one.run.job for one in news if one.run.state is not RunState.DONE]
    well = [one.run.job for one in news if one.run.state is RunState.DONE]
    said = (("jobs failing", wrong), ("jobs recovered", well))
    return "; ".join(f"{how}: {_some(names)}" for how, names in said if names)


def _some(names: Sequence[str]) -> str:
    more = len(names) - NAMED
    return ", ".join(names[:NAMED]) + (f" and {more} more" if more > 0 else "")


def what(one: News) -> str:
    """Describe a run's outcome with its node, exit code and time."""
    run = one.run
    where = "" if run.state is RunState.MISSED else f" on {run.node}"
    code = f" with exit code {run.code}" if run.code else ""
    since = ", and has recovered" if one.is_well and run.state is not RunState.DONE else ""
    return f"{run.job} {WENT[run.state]}{where}{code}, called at {clock.utc_iso(run.tick_ms)}{since}"


def line(one: News) -> str:
    """Describe a run's outcome, the job's recent failure count and the command that shows details."""
    often = f" ({one.wrong} of its last {one.runs} runs did not succeed)" if one.runs > 1 else ""
    return f"{what(one)}{often}: leader jobs {one.run.job}"


def text(news: Sequence[News]) -> str:
    """Return one line per job, truncated to fit in an environment variable."""
    said = "\n".join(map(line, news))
    if len(said) <= LONGEST_TEXT:
        return said
    return said[:LONGEST_TEXT].rpartition("\n")[0] + "\nand more: leader jobs"
