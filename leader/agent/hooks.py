"""The commands that an operator wants run: when this node gains or loses an election, and when jobs go wrong.

Each within its time: what hangs is killed with all of its group. Which hooks of an election are run when, and
what waits for them, says `leader/protocol/member.py`. Those of `[jobs] on_trouble` are one message in the
whole cluster: `leader/protocol/notification_policy.py` says who is told what, and when, and this file puts it
into words.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence

from leader import clock
from leader.agent import subprocesses
from leader.agent.logs import log
from leader.config.model import ElectionConfig
from leader.protocol import notification_policy
from leader.protocol.member import RunHooks
from leader.protocol.notification_policy import News, Teller
from leader.protocol.runs import Job, KnownRun, RunState

MS_PER_S = 1000


class Hooks:
    """The hooks of all elections of one agent; `run` works them off."""

    def __init__(
        self,
        elections: Mapping[str, ElectionConfig],
        environment: Mapping[str, str],
    ) -> None:
        """`environment` is added to each hook's own; `ended` is called for each `begin` whose hooks have."""
        self.ended: Callable[[str], None] = lambda _election: None
        self._elections = elections
        self._environment = environment
        self._begun: asyncio.Queue[tuple[str, RunHooks]] = asyncio.Queue()

    @property
    def elections(self) -> list[str]:
        """Those that have any."""
        return [name for name, settings in self._elections.items() if settings.on_gained or settings.on_lost]

    def begin(self, election: str, occasion: RunHooks) -> None:
        """Run the hooks of this occasion, one after the other."""
        self._begun.put_nowait((election, occasion))

    async def run(self) -> None:
        """Run what is begun, the elections beside each other, until cancelled."""
        async with asyncio.TaskGroup() as group:
            while True:
                election, occasion = await self._begun.get()
                group.create_task(self._work(election, occasion), name=f"hooks {election}")

    async def _work(self, election: str, occasion: RunHooks) -> None:
        settings = self._elections[election]
        about = {
            "LEADER_ELECTION": election,
            "LEADER_EVENT": occasion.event,
            "LEADER_TERM": str(occasion.term),
            "LEADER_REASON": occasion.reason,
        }
        fields = {"election": election, "event": occasion.event, "term": occasion.term}
        for command in settings.on_gained if occasion.event == "gained" else settings.on_lost:
            await carry_out(
                command, settings.hook_timeout_ms / MS_PER_S, {**self._environment, **about}, fields
            )
        self.ended(election)


async def carry_out(
    command: str,
    timeout_s: float,
    environment: Mapping[str, str],
    fields: Mapping[str, object],
    *,
    limit: str = "hook_timeout",
    leaves_nothing: bool = False,
) -> bool:
    """Run one command to its end, or to the end of its time, and log what went wrong; whether nothing did.

    `limit` is what its time is called; one that `leaves_nothing` ends with the agent, see `children.run`.
    """
    about = {"fields": fields}
    try:
        ended = await subprocesses.run(
            ("/bin/sh", "-c", command), timeout_s, environment, leaves_nothing=leaves_nothing
        )
    except OSError as error:
        log.error("the hook %s cannot be started (%s)", command, error.strerror, extra=about)
        return False
    if ended.code is None:
        log.error("the hook %s was ended: it ran longer than %s", command, limit, extra=about)
    elif ended.code != 0:
        said = f": {ended.said}" if ended.said else ""
        log.warning("the hook %s %s%s", command, ended.outcome, said, extra=about)
    return ended.code == 0


MESSAGE_TIMEOUT_S = 30
LONGEST_TEXT = 100_000
"""The kernel starts no command with a variable of more than 128 KiB. Source: MAX_ARG_STRLEN, execve(2)."""
LOOKS = 4
"""How often in a minute it is looked for news."""
NAMED = 3
"""How many jobs a summary names."""
WENT = {
    RunState.FAILED: "failed",
    RunState.STOPPED: "was stopped",
    RunState.INTERRUPTED: "was interrupted",
    RunState.MISSED: "was missed",
    RunState.DONE: "runs well again",
}


class Messages:
    """Tells each receiver of the jobs in trouble."""

    def __init__(
        self,
        commands: Sequence[str],
        environment: Mapping[str, str],
        led: Callable[[], Iterable[tuple[Job, Sequence[KnownRun]]]],
    ) -> None:
        """`led` says the last runs of all jobs whose election this node leads."""
        self._tellers = [(command, Teller(notification_policy.MINUTE_NS)) for command in commands]
        self._environment = environment
        self._led = led

    @property
    def problem(self) -> str:
        """Why messages do not get out, or nothing."""
        is_away = any(teller.failures for _, teller in self._tellers)
        return "messages about jobs in trouble do not get out: see the agent's log" if is_away else ""

    async def run(self) -> None:
        """Tell what is due, until cancelled."""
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
    """One line for a chat or a pager."""
    if len(news) == 1:
        return what(news[0])
    wrong = [one.run.job for one in news if one.run.state is not RunState.DONE]
    well = [one.run.job for one in news if one.run.state is RunState.DONE]
    said = (("jobs went wrong", wrong), ("run well again", well))
    return "; ".join(f"{how}: {_some(names)}" for how, names in said if names)


def _some(names: Sequence[str]) -> str:
    more = len(names) - NAMED
    return ", ".join(names[:NAMED]) + (f" and {more} more" if more > 0 else "")


def what(one: News) -> str:
    """What happened to a job, when, where, and with which exit code."""
    run = one.run
    where = "" if run.state is RunState.MISSED else f" on {run.node}"
    code = f" with exit code {run.code}" if run.code else ""
    since = ", and runs well again" if one.is_well and run.state is not RunState.DONE else ""
    return f"{run.job} {WENT[run.state]}{where}{code}, called at {clock.utc_iso(run.tick_ms)}{since}"


def line(one: News) -> str:
    """The same, with how often that happens, and where to look."""
    often = f" ({one.wrong} of its last {one.runs} runs went wrong)" if one.runs > 1 else ""
    return f"{what(one)}{often}: leader jobs {one.run.job}"


def text(news: Sequence[News]) -> str:
    """A line for each job, or for as many as a variable can hold."""
    said = "\n".join(map(line, news))
    if len(said) <= LONGEST_TEXT:
        return said
    return said[:LONGEST_TEXT].rpartition("\n")[0] + "\nand more: leader jobs"
