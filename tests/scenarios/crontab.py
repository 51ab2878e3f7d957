"""Scenario commands for `leader once`: calls, their results and the runs stored on instances."""

from dataclasses import dataclass, field

from leader.base.durations import MILLISECOND_NS
from leader.model.gap import MANUAL_NONCE_PREFIX
from leader.model.job_history import SKIP_STATES
from leader.model.runs import RunState
from tests.simulation.jobs_agent import InjectedError
from tests.simulation.jobs_history_agent import JobHistoryAgent
from tests.simulation.jobs_once import JOB, ManualRun, OnceCall, Schedule
from tests.simulation.jobs_operator import disable_job, enable_job
from tests.simulation.jobs_promises import SAMPLE_NS, TickChecker
from tests.simulation.promises import InvariantViolation
from tests.simulation.world import World


class ScenarioDivergedError(Exception):
    """The scenario deviated from its script, as it may with a mutated protocol."""


@dataclass
class Crontab:
    """The scenario commands for ticks."""

    world: World
    schedule: Schedule = Schedule(60_000, 45_000, 20_000)  # noqa: RUF009  # it is frozen
    onces: dict[str, OnceCall] = field(default_factory=dict)
    traps: dict[tuple[str, str], str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.promises = TickChecker(self.world.time, self.world.servers, self.world.nodes)

    def strike_tick(self, place: str, before: str) -> None:
        """Trigger a scripted crash before a claim or a decision."""
        if self.traps.pop((place, before.split()[1]), ""):
            self.world.nodes[place].crash()

    def do_schedule(self, *options: str) -> None:
        """Set the options of later `once` calls, in seconds: `schedule gap=45 wait=20 overlap=skip`.

        `rerun=interrupted` stands for `--rerun-interrupted`. With `caller=user`, a user types the line.
        """
        given = dict(option.split("=") for option in options)
        gap_ms, wait_ms = (int(float(given.get(name, "20")) * 1000) for name in ("gap", "wait"))
        self.schedule = Schedule(
            60_000,
            gap_ms,
            wait_ms,
            overlaps=given.get("overlap") != "skip",
            reruns_interrupted="rerun" in given,
            by_hand=given.get("caller") == "user",
        )

    def do_once(self, name: str, tick: str, *rest: str) -> None:
        """Call `once` for a tick, with a job of 50 ms by default: `once A 1`, `once A 1 for 30 s`."""
        seconds = float(rest[1]) if rest else 0.05
        node = self.world.nodes[name]
        duration = int(seconds * 1000) * MILLISECOND_NS
        separator = "-" if node.agent_type is JobHistoryAgent else "/"  # a history stores only valid names
        nonce = f"{name}{separator}{tick}"
        if nonce in self.promises.calls:
            nonce += "-again"
        once = OnceCall(node, self.schedule, int(tick), self.promises, duration, nonce)
        once.lost_answers = 1.0
        if once.tick not in self.promises.ticks:  # a tick's first call defines the time that the clocks show
            for other in self.world.nodes.values():
                other.cron_clock.offset_ms = (
                    once.tick * self.schedule.period_ms - once.began // MILLISECOND_NS
                )
        if not self.onces:
            self._keep_sampling()
        self.onces[f"{name}/{tick}"] = once
        node.jobs.append(once)
        self.promises.called(once)
        self.promises.ticks[once.tick].leaders.add(self.world.leader())
        once.ask()

    def do_lose_answer(self, name: str, tick: str) -> None:
        """Drop the agent's next response to a call, which then asks the next agent: `lose answer A 1`."""
        self.onces[f"{name}/{tick}"].loses_next_answer = True

    def do_keep_history(self) -> None:
        """Make the nodes created later keep a job history, which can veto a start: `keep history`."""
        self.world.agent_type = JobHistoryAgent

    def do_manual(self, name: str, tick: str, _: str, seconds: str, __: str) -> None:
        """Start a manual run at the time of a tick: `manual A 1 for 30 s`."""
        node, duration = self.world.nodes[name], int(float(seconds) * 1000) * MILLISECOND_NS
        run = ManualRun(
            node, self.schedule, int(tick), self.promises, duration, f"{MANUAL_NONCE_PREFIX}{name}"
        )
        self.promises.calls[run.nonce] = run
        node.jobs.append(run)
        run.ask()

    def do_disable(self, name: str, _: str = "until", tick: str = "") -> None:
        """Disable the job on a node, for good or until a tick is due: `disable A`, `disable A until 2`."""
        until_ms = int(tick) * self.schedule.period_ms if tick else None
        disable_job(self.world.nodes[name], self.promises.vetoes, until_ms)

    def do_enable(self, name: str) -> None:
        """Enable the job on a node: `enable A`."""
        enable_job(self.world.nodes[name], self.promises.vetoes)

    def do_break_history(self, name: str) -> None:
        """Make an agent's check for a disable raise an exception: `break history A`."""

        def fail(*_arguments: object) -> None:
            raise InjectedError

        self.world.nodes[name].agent.history.disable_of = fail

    def do_kill_once(self, name: str, tick: str) -> None:
        """Kill a `once` process and its job, but not the agent: `kill once A 1`."""
        once = self.onces[f"{name}/{tick}"]
        once.die()
        if once.node.agent is not None:
            once.node.agent.disconnect(once.nonce)

    def do_set_back(self, names: str, seconds: str, _: str) -> None:
        """Set the wall clocks of nodes back: `set back A,B 60 s`."""
        for name in names.split(","):
            self.world.nodes[name].cron_clock.set_back_ms += int(seconds) * 1000

    def _keep_sampling(self) -> None:
        self.promises.sample()
        self.world.time.after(SAMPLE_NS, self._keep_sampling)

    def do_told(self, name: str, tick: str, *words: str) -> None:
        """Check a call's result so far: `told A 1 yours`, `told A 1 nothing`."""
        once = self.onces[f"{name}/{tick}"]
        told = str(once.said or ("undecided" if once.is_undecided else "nothing"))
        if told != words[0]:
            raise ScenarioDivergedError(f"{name} is told {told} of {tick}, not {words[0]}")

    def do_ended(self, name: str, tick: str) -> None:
        """Require that a call has its decision, because its wait is over: `ended A 1`."""
        if self.onces[f"{name}/{tick}"].said is None:
            raise InvariantViolation("patience", f"{name} has no decision about {tick} after its wait")

    def do_max_reads(self, limit: str) -> None:
        """Require that the instances have answered at most this many reads of runs: `max reads 20`."""
        if (reads := self.world.time.counts["look: seen"]) > int(limit):
            raise InvariantViolation("load", f"the runs were read {reads} times")

    def do_judge(self, tick: str, how: str = "") -> None:
        """Check that a tick whose calls have all ended was started, or a reason was reported: `judge 1`.

        `judge 1 calm` declares that there was no fault, so the tick must have started or been skipped.
        `judge 1 runnable` declares that no reason to skip it is left either, so it must have started.
        `judge 1 forbidden` declares a veto, such as a timely disable, so it must not have started.
        """
        if how == "forbidden" and self.promises.ticks[int(tick)].starts:
            raise InvariantViolation("veto", f"tick {tick} was started although it was forbidden")
        if how == "runnable" and not self.promises.ticks[int(tick)].starts:
            raise InvariantViolation("every tick", f"tick {tick} was not started although it was runnable")
        self.promises.ticks[int(tick)].is_calm = how == "calm"
        self.promises.judge(int(tick))

    def do_require(self, state: str, *names: str) -> None:
        """Require that these instances or nodes' histories show a run in this state: `require done 1 A`."""
        for name in names:
            if RunState(state) not in self._states(name):
                raise InvariantViolation("told", f"{name} shows no run as {state}")

    def do_forbid(self, state: str, *names: str) -> None:
        """Require that they show no run in this state: `forbid missed 1 A`."""
        for name in names:
            if RunState(state) in self._states(name):
                raise InvariantViolation("told", f"{name} wrongly shows a run as {state}")

    def _states(self, name: str) -> set[str]:
        if server := self.world.servers.get(name):
            return {run.state for run in server.model.ledger.shown(JOB, server.wall_ms)}
        agent = self.world.nodes[name].agent
        with agent.loop.installed():
            return {run.state for run in agent.history.get((JOB, self.world.elections[0])).runs}

    def do_no_skip(self, name: str) -> None:
        """Require that a node's history shows no skipped run: `no skip A`."""
        if not self._states(name).isdisjoint(SKIP_STATES):
            raise InvariantViolation("told", f"{name} wrongly shows a run as skipped")

    def do_no_manual(self, name: str) -> None:
        """Require that a node has not started its manual run: `no manual A`."""
        if self.promises.calls[f"{MANUAL_NONCE_PREFIX}{name}"].said is not None:
            raise InvariantViolation("veto", f"{name} has started a manual run")

    def do_no_overlap(self) -> None:
        """Require that at most one run, scheduled or manual, is running now: `no overlap`."""
        running = [nonce for nonce, once in self.promises.calls.items() if once.is_running]
        if len(running) > 1:
            raise InvariantViolation("no overlap", f"{' and '.join(running)} run at once")

    def do_die(self, name: str) -> None:
        """Crash a machine with all its processes: `die A`."""
        self.world.nodes[name].reboot()

    def do_ledger(self, *names: str) -> None:
        """Log the job's runs stored on these instances: `ledger 1 2`."""
        for name in names:
            server = self.world.servers[name]
            runs = server.model.ledger.shown(JOB, server.wall_ms)
            kept = [f"{run.nonce} {run.state} of {run.age_ms / 1000:.1f} s ago" for run in runs]
            self.world.time.tell(f"{name} keeps {', '.join(kept) or 'nothing'}")
