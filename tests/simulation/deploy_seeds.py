"""The random simulation of deploys: crontabs change at any speed, during outages and changes of leader."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN
from leader.model.inventory import CronGuardCommand
from tests.simulation.catch_up_cluster import SECOND_NS
from tests.simulation.deploy_cluster import DeployCluster, time_of
from tests.simulation.deploy_cron import SPOOL_FILE, SYSTEM_FILE, DeployMethod
from tests.simulation.deploy_machine import Crontab, CrontabEntry, Machine
from tests.simulation.promises import InvariantViolation
from tests.simulation.seeds import SeedResult, run_checked

MINUTES = range(1, 5)
"""The minutes at which lines are due."""
FIRST_MINUTE, LAST_MINUTE, RECOVERY_MINUTES = -0.5, 6, 2
UNTOUCHED = "untouched"
EDITS = "rename", "edit", "move", "change of guard", "add", "remove", "comment out"
DIFFERENCES = "minute of each host", "zone of each host"
ROLLOUTS = "in place", "new image", "old machine returns"
OUTAGES = "majority down", "all machines off", "power failure", "cron down"
FAULTS = "step down", "crash", "reload", "partition", "failed scan"
MAINTENANCE = "same deploy again", "another crontab changes", "upgrade of cron and tzdata"
NEW_ZONE = "new time zone"
NOTICED = (
    *((DEBIAN, SYSTEM_FILE, method) for method in (DeployMethod.COPY, DeployMethod.LINK_SWAP)),
    *((cron, SPOOL_FILE, DeployMethod.RENAME) for cron in (DEBIAN, CRONIE, BUSYBOX)),
    (CRONIE, SYSTEM_FILE, DeployMethod.COPY),
    (BUSYBOX, SPOOL_FILE, DeployMethod.FIXED_TIME),
)
"""The combinations of cron, file and method in which cron notices every deploy."""
OVERLOOKED = (
    *((cron, SPOOL_FILE, DeployMethod.COPY) for cron in (DEBIAN, BUSYBOX)),
    *((cron, SYSTEM_FILE, DeployMethod.FIXED_TIME) for cron in (DEBIAN, CRONIE)),
    (CRONIE, SYSTEM_FILE, DeployMethod.LINK_SWAP),
)
CRON_NAMES = DEBIAN.name, CRONIE.name, BUSYBOX.name
MUST_HAPPEN = (
    *(f"{case}: {name}" for case in ("caught up under", "overlooked by") for name in CRON_NAMES),
    *(f"maintenance: {kind}" for kind in (*MAINTENANCE, NEW_ZONE)),
    *("start: late", "start: on schedule"),
    *(f"deploy: {kind}" for kind in (*EDITS, *DIFFERENCES, *ROLLOUTS)),
    *(f"fault: {kind}" for kind in (*OUTAGES, *FAULTS)),
    *(f"caught up after: {kind}" for kind in (*OUTAGES, "all machines replaced")),
)


class DeploySimulation(DeployCluster):
    """Three machines with two jobs that are deployed, and one that nobody touches."""

    def __init__(self, seed: int, *, keeps_log: bool) -> None:
        super().__init__(seed, keeps_log=keeps_log)
        self.random = self.time.random
        self.is_ordinary = self.time.chance(0.6)
        self.dialect, self.file, self.method = self.random.choice(NOTICED if self.is_ordinary else OVERLOOKED)
        self.untouched = CrontabEntry(UNTOUCHED, self.random.choice(MINUTES))
        self.kinds = {job: self.random.choice((*EDITS, *DIFFERENCES)) for job in ("backup", "report")}
        self.entries = {job: CrontabEntry(job, self.random.choice(MINUTES)) for job in self.kinds}
        self.changed = {job: self._edit(entry, self.kinds[job]) for job, entry in self.entries.items()}
        self.retired: set[Machine] = set()
        self.events: set[str] = set()
        self.outage_at_due_time = ""
        for name in "ABC":
            self._add(name, is_new=False).boot()

    # Crontabs.

    def _edit(self, entry: CrontabEntry, kind: str) -> tuple[CrontabEntry | None, CrontabEntry | None]:
        """Return the line before and after the deploy."""
        self.time.count(f"deploy: {kind}")
        other_minute = self.random.choice([minute for minute in MINUTES if minute != entry.minute])
        other_guard = self.random.choice((CronGuardCommand.IS_LEADER, CronGuardCommand.ONCE))
        return {
            "rename": (entry, replace(entry, name=f"new-{entry.job}")),
            # A line without a name is named by its command.
            "edit": (replace(entry, name=f"{entry.job}-1a2b"), replace(entry, name=f"{entry.job}-3c4d")),
            "move": (entry, replace(entry, minute=other_minute)),
            "change of guard": (replace(entry, guard=other_guard), entry),
            "add": (None, entry),
            "remove": (entry, None),
            "comment out": (entry, None),
        }.get(kind, (entry, entry))

    def _crontab(self, host: int, *, is_new: bool, is_restored: bool = False) -> Crontab:
        entries = [self.untouched]
        for job, kind in self.kinds.items():
            entry = self.changed[job][is_new and not (is_restored and kind == "comment out")]
            if kind == "minute of each host":
                entry = replace(entry, minute=entry.minute + host % 2)
            elif kind == "zone of each host":
                entry = replace(entry, zone_minutes=-(host % 2))
            entries += filter(None, [entry])
        return tuple(replace(entry, file=self.file) for entry in entries)

    def _add(self, name: str, *, is_new: bool) -> Machine:
        crontab = self._crontab(len(self.machines), is_new=is_new)
        ahead_ms = self.random.randint(-5000, 5000)
        machine = self.add_machine(name, crontab, ahead_ms, dialect=self.dialect, method=self.method)
        machine.scan_s = self.random.uniform(0.2, 3)
        return machine

    # The deploy.

    def _plan_deploy(self) -> None:
        rollout = self.random.choice(ROLLOUTS)
        self.time.count(f"deploy: {rollout}")
        began = self.random.uniform(FIRST_MINUTE, MINUTES[-1])
        ended = min(LAST_MINUTE, began + self.random.choice((0.1, 1, 3, 6)))
        machines = list(self.machines.values())
        if rollout == "new image":
            self._plan_replacement(machines, began, ended)
            return
        if rollout == "old machine returns":
            absent = machines.pop()
            self._at(FIRST_MINUTE, self._retire, absent)
            self._at(self.random.uniform(ended, LAST_MINUTE), self._return, absent)
        is_rolled_back = self.time.chance(0.2)
        for host, machine in enumerate(machines):
            self._at(
                self.random.uniform(began, ended), self._install, machine, self._crontab(host, is_new=True)
            )
            restored = self._crontab(host, is_new=not is_rolled_back, is_restored=True)
            self._at(self.random.uniform(ended, LAST_MINUTE), self._install, machine, restored)

    def _plan_replacement(self, machines: list[Machine], began: float, ended: float) -> None:
        if has_gap := self.time.chance(0.4):
            began, ended = self._outage_period(self.untouched.minute)
            self.outage_at_due_time = "all machines replaced"
        for machine in machines:
            self._at(began if has_gap else self.random.uniform(began, ended), self._retire, machine)
            successor = self._add(f"{machine.node.name}2", is_new=True)
            self.retired.add(successor)
            self._at(ended if has_gap else self.random.uniform(began, ended), self._return, successor)
        self.events.add("new machines")

    def _install(self, machine: Machine, crontab: Crontab) -> None:
        if crontab != machine.disk.entries:
            self.time.tell(f"{machine.node.name} gets {crontab}")
            machine.install(crontab, self.random.uniform(0, 4))

    def _retire(self, machine: Machine) -> None:
        self.retired.add(machine)
        machine.power_off()

    def _return(self, machine: Machine) -> None:
        self.retired.remove(machine)
        machine.boot()
        if (leader := self.leader()) and self.time.chance(0.7):
            self.time.after(5 * SECOND_NS, leader.node.ask_to_step_down, machine.node.name)

    # Faults.

    def _plan_outage(self) -> None:
        kind, minute = self.random.choice(OUTAGES), self.random.choice((self.untouched.minute, *MINUTES[:2]))
        began, ended = self._outage_period(minute)
        self._at(began, self._begin_outage, kind)
        self._at(ended, self._end_outage)
        if minute == self.untouched.minute:
            self.outage_at_due_time = kind

    def _outage_period(self, minute: int) -> tuple[float, float]:
        return minute - self.random.uniform(0.25, 0.7), minute + self.random.uniform(0.6, 2)

    def _begin_outage(self, kind: str) -> None:
        self.time.count(f"fault: {kind}")
        self.events.add(kind)
        if kind == "majority down":
            self.stop_majority()
        for machine in self.machines.values():
            machine.cron_runs = kind != "cron down"
            if kind in ("all machines off", "power failure"):
                machine.power_off()
        if kind == "power failure":
            self.lose_all_data()

    def _end_outage(self) -> None:
        self.start_majority()
        for machine in self.machines.values():
            machine.cron_runs = True
            if machine not in self.retired:
                machine.boot()

    def _strike_leader(self) -> None:
        machine = self.leader()
        kind = self.random.choices(FAULTS, weights=(8, 2, 2, 2, 1))[0]
        if machine is None:
            return
        self.time.count(f"fault: {kind}")
        self.events.add(kind)
        later = partial(self.time.after, int(self.random.uniform(1, 40) * SECOND_NS))
        if kind == "step down":
            machine.node.ask_to_step_down()
        elif kind == "reload":
            machine.node.reload()
        elif kind == "crash":
            machine.node.crash()
            later(lambda: machine.is_on and machine.node.start())
        elif kind == "partition":
            self.cut_off(machine)
            later(self.reconnect, machine)
        else:
            self._set_scan_failure(machine, fails=True)
            later(partial(self._set_scan_failure, machine, fails=False))

    def _set_scan_failure(self, machine: Machine, *, fails: bool) -> None:
        machine.scan_fails = fails
        machine.notify_agent()

    def _maintain(self) -> None:
        machine = self.random.choice(list(self.machines.values()))
        kind = self.random.choice(MAINTENANCE if self.is_ordinary else (*MAINTENANCE, NEW_ZONE))
        self.time.count(f"maintenance: {kind}")
        self.time.tell(f"{machine.node.name}: {kind}")
        self.events.add(kind)
        if kind == "same deploy again":
            machine.install(machine.disk.entries)
        elif kind == "another crontab changes":
            machine.touch_directory(self.file)
        elif kind == NEW_ZONE:
            machine.link_zone(-1)
        else:
            machine.restart_cron()
            self.time.after(SECOND_NS, lambda: machine.link_zone(machine.disk.zone_minutes))

    def _at(self, minute: float, action: Callable[..., object], *arguments: object) -> None:
        self.time.at(time_of(minute), action, *arguments)

    # The run.

    def run_all(self) -> None:
        """Deploy under faults, and check that the untouched job has started unless there is a reason."""
        self._plan_deploy()
        if not self.outage_at_due_time and self.time.chance(0.8):
            self._plan_outage()
        for _ in range(self.random.randint(0, 4)):
            self._at(self.random.uniform(0, LAST_MINUTE - 0.5), self._strike_leader)
        for _ in range(self.random.randint(0, 3)):
            self._at(self.random.uniform(FIRST_MINUTE, LAST_MINUTE), self._maintain)
        self.run_until(LAST_MINUTE + RECOVERY_MINUTES)
        self._check_alerts()
        if starts := self.starts(UNTOUCHED):
            self.time.counts[f"caught up under: {self.dialect.name}"] += starts[0].is_late
            self.time.counts[f"caught up after: {self.outage_at_due_time or 'a fault'}"] += starts[0].is_late
        elif reason := self._reason_to_stay_missed():
            self.time.count(f"stays missed: {reason}")
        else:
            raise InvariantViolation("caught up", "the run of the untouched line did not start")

    def _check_alerts(self) -> None:
        for name, machine in self.machines.items():
            if self.is_ordinary and machine.had_alert:
                raise InvariantViolation("alert", f"an ordinary deploy raised an alert on {name}")
            if machine.node.agent is not None and set(machine.loaded_crontab) != set(machine.crontab):
                self.time.count(f"overlooked by: {self.dialect.name}")
                if not machine.has_alert:
                    raise InvariantViolation("alert", f"cron on {name} runs old lines without an alert")

    def _reason_to_stay_missed(self) -> str:
        if NEW_ZONE in self.events:
            return "a machine has another time zone"
        if any(machine.had_alert for machine in self.machines.values()):
            return "cron may have overlooked a change"
        if self.was_claimed(UNTOUCHED):
            return "its claim was cut short"
        if "failed scan" in self.events:
            return "a leader's scan failed"
        # A restarted server may have lost data, and then only the old machines could rule out a start (R11).
        were_restarted = not self.events.isdisjoint(("power failure", "majority down"))
        return (
            "servers were restarted and machines replaced"
            if were_restarted and "new machines" in self.events
            else ""
        )


def run_seed(seed: int, *, keeps_log: bool = False) -> SeedResult:
    """Run one seed."""
    simulation = DeploySimulation(seed, keeps_log=keeps_log)
    outcome = run_checked(seed, simulation.world, simulation.run_all)
    if outcome.broken:
        outcome.what += f" ({', '.join(simulation.kinds.values())})"
    return outcome
