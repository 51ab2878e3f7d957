"""Scenario commands for `leader once`: calls, their results and the runs stored on instances."""

from dataclasses import dataclass, field

from leader.election.rules.events import NS_PER_MS
from tests.simulation.jobs_once import JOB, Once, Schedule
from tests.simulation.jobs_promises import SAMPLE_NS, TickChecker
from tests.simulation.world import World


class Diverged(Exception):
    """The scenario deviated from its script, as it may with a mutated protocol."""


@dataclass
class Crontab:
    """The scenario commands for ticks."""

    world: World
    schedule: Schedule = Schedule(60_000, 45_000, 20_000)  # noqa: RUF009  # it is frozen
    onces: dict[str, Once] = field(default_factory=dict)
    traps: dict[tuple[str, str], str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.promises = TickChecker(self.world.time, self.world.servers, self.world.nodes)

    def strike_tick(self, place: str, before: str) -> None:
        """Trigger a scripted crash before a claim or a decision."""
        if self.traps.pop((place, before.split()[1]), ""):
            self.world.nodes[place].crash()

    def do_schedule(self, *options: str) -> None:
        """Set the options of later `once` calls, in seconds: `schedule gap=45 wait=20 overlap=skip`."""
        given = dict(option.split("=") for option in options)
        gap_ms, wait_ms = (int(float(given.get(name, "20")) * 1000) for name in ("gap", "wait"))
        self.schedule = Schedule(60_000, gap_ms, wait_ms, overlaps=given.get("overlap") != "skip")

    def do_once(self, name: str, tick: str, *rest: str) -> None:
        """Call `once` for a tick, with a job of 50 ms by default: `once A 1`, `once A 1 for 30 s`."""
        seconds = float(rest[1]) if rest else 0.05
        node = self.world.nodes[name]
        duration = int(seconds * 1000) * NS_PER_MS
        once = Once(node, self.schedule, int(tick), self.promises, duration, nonce=f"{name}/{tick}")
        once.lost_answers = 1.0
        if not self.onces:
            self._keep_sampling()
        self.onces[once.nonce] = once
        node.jobs.append(once)
        self.promises.called(once)
        once.ask()

    def _keep_sampling(self) -> None:
        self.promises.sample()
        self.world.time.after(SAMPLE_NS, self._keep_sampling)

    def do_told(self, name: str, tick: str, *words: str) -> None:
        """Check a call's result so far: `told A 1 yours`, `told A 1 nothing`."""
        once = self.onces[f"{name}/{tick}"]
        told = str(once.said or ("undecided" if once.is_undecided else "nothing"))
        if told != words[0]:
            message = f"{name} is told {told} of {tick}, not {words[0]}"
            raise Diverged(message)

    def do_judge(self, tick: str, how: str = "") -> None:
        """Check that a tick whose calls have all ended was started, or a reason was reported: `judge 1`.

        `judge 1 calm` declares that there was no fault, so the tick must have started.
        """
        self.promises.ticks[int(tick)].is_calm = how == "calm"
        self.promises.judge(int(tick))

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
