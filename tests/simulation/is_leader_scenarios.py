"""Fixed stories of lost `is-leader` runs, and the mutants of the recorder that they kill."""

from collections.abc import Callable
from dataclasses import replace

from leader.model.schedule import MINUTE_MS, Schedule
from tests.simulation.cron_agent import START_MS
from tests.simulation.is_leader_cluster import ONCE_LINE, IsLeaderCluster, is_leader_line
from tests.simulation.is_leader_machine import IsLeaderMachine
from tests.simulation.mutants import Mutant
from tests.simulation.promises import InvariantViolation

START_S, DUE_MS = 90, START_MS + 2 * MINUTE_MS
LINE = replace(is_leader_line("hourly"), schedule=Schedule("hourly", minutes=1 << DUE_MS // MINUTE_MS % 60))


class Scenario(IsLeaderCluster):
    """A cluster whose leader has confirmed one minute. The story begins 30 s before the line is due."""

    def __init__(self) -> None:
        super().__init__(0, (LINE, ONCE_LINE))
        self.boot(*self.machines)
        self.run_for(START_S)
        self.first_leader = self.leader()
        self.followers = [machine for machine in self.machines if machine is not self.first_leader]

    def boot(self, *machines: IsLeaderMachine) -> None:
        """Switch machines on."""
        for machine in machines:
            machine.boot()

    def power_off(self, *machines: IsLeaderMachine) -> None:
        """Switch machines off."""
        for machine in machines:
            machine.power_off()

    def expect_reported(self) -> None:
        """Let the cluster recover, and check that the run was lost and is reported."""
        self.run_for(45)
        self.checker.check_reported((LINE,), START_MS, DUE_MS)
        assert self.time.counts["lost run: reported"] == 1


def add_line_during_power_failure(cluster: Scenario) -> None:
    """The edit renews the date of the crontab file. The new line itself has lost no run."""
    cluster.power_off(*cluster.machines)
    cluster.run_for(100)
    cluster.deploy((*cluster.crontab, is_leader_line("added")))
    cluster.run_for(5)
    cluster.boot(*cluster.machines)
    cluster.expect_reported()


def hand_over_from_hung_cron(cluster: Scenario) -> None:
    """The leader has confirmed the minute, because a hung cron looks alive."""
    cluster.first_leader.is_hung = True
    cluster.run_for(45)
    cluster.expect_reported()


def hand_over_from_hung_cron_to_new_machine(cluster: Scenario) -> None:
    """The successor's crontab is newer than the lost run."""
    cluster.first_leader.is_hung = True
    cluster.power_off(*cluster.followers)
    cluster.run_for(45)
    for machine in cluster.followers:
        machine.install(cluster.crontab)
        machine.boot()
    cluster.run_for(120)
    cluster.expect_reported()


def restart_cron_at_due_time(cluster: Scenario) -> None:
    """The restart fits between two polls."""
    cluster.run_for(29.9)
    cluster.first_leader.kill_cron()
    cluster.run_for(0.2)
    cluster.first_leader.start_cron()
    cluster.expect_reported()


def remove_crontab_of_only_node(cluster: Scenario) -> None:
    """The crontab returns without a change of leader."""
    cluster.power_off(*cluster.followers)
    cluster.first_leader.has_crontab = False
    cluster.run_for(50)
    cluster.first_leader.install(cluster.crontab)
    cluster.expect_reported()


def crash_only_node_with_dead_cron(cluster: Scenario) -> None:
    """No other node has seen the state of that cron."""
    cluster.power_off(*cluster.followers)
    cluster.first_leader.kill_cron()
    cluster.run_for(50)
    cluster.power_off(cluster.first_leader)
    cluster.run_for(11)
    cluster.boot(*cluster.followers)
    cluster.expect_reported()


def step_down_at_due_time(cluster: Scenario) -> None:
    """The hand-over waits for the run, and confirms it."""
    cluster.run_for(29)
    cluster.first_leader.node.ask_to_step_down()
    cluster.run_for(45)
    assert cluster.leader() in cluster.followers
    cluster.checker.check_calm((LINE,), START_MS, DUE_MS)


SCENARIOS: dict[str, Callable[[Scenario], None]] = {
    story.__name__: story
    for story in (
        add_line_during_power_failure,
        hand_over_from_hung_cron,
        hand_over_from_hung_cron_to_new_machine,
        restart_cron_at_due_time,
        remove_crontab_of_only_node,
        crash_only_node_with_dead_cron,
        step_down_at_due_time,
    )
}


def broken_promise(story: str) -> str:
    """Run a scenario, and return the promise that it breaks, or ""."""
    try:
        SCENARIOS[story](Scenario())
    except InvariantViolation as violation:
        return violation.promise
    return ""


def nodes_without_cause(seed: int, *, hangs: bool) -> list[str]:
    """Break the leader's cron just before a run, and return the nodes that do not report that cause.

    The seed sets the phases of the nodes' heartbeats, which decide how late the news arrives.
    """
    cluster = IsLeaderCluster(seed, (LINE, ONCE_LINE))
    for machine in cluster.machines:
        machine.boot()
        cluster.run_for(cluster.random.uniform(0, 4))
    cluster.run_for((DUE_MS - cluster.true_ms) / 1000 - cluster.random.uniform(0, 4))
    broken = cluster.leader()
    if hangs:
        broken.is_hung = True
    else:
        broken.kill_cron()
    cluster.run_for(45)
    return [
        machine.node.name
        for machine in cluster.machines
        if not any("may not have run: cron" in r.message for r in machine.node.agent.recorder.reports())
    ]


CHECKPOINT = "leader/missed_runs/lease_check.py"
RECORDER = "leader/missed_runs/service.py"
OBSERVER = "leader/missed_runs/gap_observer.py"

ONE_DIGEST = Mutant(
    "one digest for all lines",
    "reported",
    "add_line_during_power_failure",
    RECORDER,
    "self._line_histories.put(election, lines)",
    "pass",
)
IS_LEADER_MUTANTS = (
    ONE_DIGEST,
    Mutant(
        "a new line is backdated",
        "scheduled",
        "add_line_during_power_failure",
        CHECKPOINT,
        "RememberedLine(date_ms)",
        "RememberedLine(0)",
    ),
    Mutant(
        "the previous leader's cron is ignored",
        "reported",
        "hand_over_from_hung_cron",
        OBSERVER,
        "self._observe_cron(election)",
        "pass",
    ),
    Mutant(
        "a report with a cause uses the local dates",
        "reported",
        "hand_over_from_hung_cron_to_new_machine",
        RECORDER,
        "node, lines = self._backdate(node, election)",
        "_, lines = self._backdate(node, election)",
    ),
    Mutant(
        "an interruption is ignored",
        "reported",
        "remove_crontab_of_only_node",
        RECORDER,
        "self.gaps.find_interruptions()",
        "()",
    ),
    Mutant(
        "a leader confirms without cron",
        "reported",
        "crash_only_node_with_dead_cron",
        RECORDER,
        "return None if is_down and self._config.elections[election].follow_cron else 0",
        "return 0",
    ),
    Mutant(
        "a planned hand-over confirms nothing",
        "calm",
        "step_down_at_due_time",
        RECORDER,
        'if event["cause"] in PLANNED_CAUSES:',
        "if False:",
    ),
)
