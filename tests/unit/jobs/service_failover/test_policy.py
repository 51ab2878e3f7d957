"""When a leader hands over for a service, and to which node."""

from dataclasses import replace

import pytest

from leader.base.durations import SECOND_NS
from leader.election.rules.drains import DrainPhase
from leader.election.rules.events import CandidateNode
from leader.jobs.service_failover.policy import ServiceHandoverPolicy, ServiceObservation
from leader.model.services import FailingMark, ServiceMoveBlockReason, ServiceReport, ServiceState

WAITING, RUNNING, FAILING = ServiceState.WAITING, ServiceState.RUNNING, ServiceState.FAILING
MARKED = {"state": FAILING, "mark": FailingMark.NEW}
FORGIVEN = {"state": FAILING, "mark": FailingMark.FORGIVEN}
STABLE = {"state": RUNNING, "is_stable": True}


def reports(services):
    """Return the reports for a node's services, each of which is given as a state or as fields."""
    return {
        name: ServiceReport("default", name, **(given if isinstance(given, dict) else {"state": given}))
        for name, given in services.items()
    }


class Node:
    """The leader of term 1. `own` and `others` have the states by service; a test changes them."""

    def __init__(self, own, **others) -> None:
        self.policy = ServiceHandoverPolicy("default", 10 * SECOND_NS)
        self.own, self.others = own, others
        self.second = 0
        self.observed = {"term": 1}
        self.candidate_changes = {}

    def observe(self) -> None:
        now = self.second * SECOND_NS
        candidates = tuple(
            replace(CandidateNode(node, 100, True, True, now), **self.candidate_changes.get(node, {}))
            for node in self.others
        )
        remote = {node: reports(services) for node, services in self.others.items()}
        observation = ServiceObservation(reports(self.own), candidates, remote, **self.observed)
        self.policy.observe(observation, now, wall_ms=self.second * 1000)

    def observe_at(self, *seconds: int) -> None:
        """Observe only in these seconds."""
        for self.second in seconds:
            self.observe()

    def run(self, seconds: int) -> tuple[int, str] | None:
        """Return the second and the successor of the first proposal within this time."""
        for self.second in range(self.second, self.second + seconds + 1):  # noqa: B020 - the clock
            self.observe()
            if self.policy.proposal:
                return self.second, self.policy.proposal.successor
        return None

    @property
    def blocker(self) -> str:
        return self.policy.reports["worker"].blocker


def worker(state):
    """Return the services of a node that has only the worker."""
    return {"worker": state}


def test_failing_service_moves_once_another_node_has_had_it_waiting_for_30_s():
    """A node on which it runs or fails is no target."""
    node = Node(worker(FAILING), b=worker(FAILING), c=worker(RUNNING))
    assert node.run(100) is None
    assert node.blocker == ServiceMoveBlockReason.NO_SUCCESSOR
    node.others["c"] = worker(WAITING)
    assert node.run(100) == (130, "c")


def test_new_leader_waits_for_news_of_an_operators_choice():
    """As a follower it proposes nothing."""
    node = Node(worker(FAILING), b=worker(WAITING))
    node.observed = {}
    assert node.run(40) is None
    node.observed = {"term": 2, "led_since": 40 * SECOND_NS}
    assert node.run(10) == (45, "b")


@pytest.mark.parametrize(
    ("others", "second"),
    [
        ({"b": worker(WAITING), "c": worker(WAITING), "d": {}}, 60),
        ({"b": worker(WAITING), "c": {}}, 600),
    ],
    ids=["most have it", "half have it"],
)
def test_absent_service_moves_sooner_if_most_other_candidates_have_it(others, second):
    """It is reported a minute after that."""
    node = Node({}, **others)
    assert node.run(1000)[0] == second
    node.second += 59
    node.observe()
    assert node.policy.reports == {}
    node.second += 1
    node.observe()
    assert node.policy.reports["worker"].state is ServiceState.ABSENT


@pytest.mark.parametrize(("removed_s", "delay_s"), [(0, 60), (61, 600)])
def test_service_that_was_on_the_leader_moves_after_a_minute_unless_it_was_removed(removed_s, delay_s):
    """After its removal from all nodes, its next installation is a rollout again."""
    node = Node(worker(RUNNING), b=worker(WAITING), c={})
    node.observe()
    node.own, node.others["b"] = {}, {}
    node.run(removed_s)
    node.others["b"] = worker(WAITING)
    assert node.run(1000) == (removed_s + delay_s, "b")


@pytest.mark.parametrize(("third", "second"), [({}, 600), (worker(WAITING), 60)], ids=["rollout", "common"])
def test_restart_on_a_follower_does_not_reset_the_absence(third, second):
    """For five seconds, fewer nodes or none have the service."""
    node = Node({}, b=worker(WAITING), c=third)
    node.run(20)
    node.others["b"] = {}
    node.run(5)
    node.others["b"] = worker(WAITING)
    assert node.run(1000)[0] == second


def test_last_node_of_a_rollout_gets_a_minute_after_the_majority():
    """The absence has lasted longer, but was normal until then."""
    node = Node({}, b=worker(WAITING), c={})
    assert node.run(300) is None
    node.others["c"] = worker(WAITING)
    assert node.run(100)[0] == 360


def test_absence_counts_again_in_a_new_term():
    """Another node may have led in between."""
    node = Node({}, b=worker(WAITING))
    node.run(50)
    node.observed["term"] = 2
    assert node.run(100)[0] == 110


@pytest.mark.parametrize("phase", DrainPhase)
@pytest.mark.parametrize("own", [worker(FAILING), {}], ids=["failing", "absent"])
def test_service_that_is_down_in_a_drain_is_reported_but_not_moved(own, phase):
    """The operator's request decides what happens."""
    node = Node(own, b=worker(WAITING))
    node.observed["drain_phase"] = phase
    assert (node.run(120), node.blocker) == (None, ServiceMoveBlockReason.DRAIN)


@pytest.mark.parametrize("phase", DrainPhase)
def test_service_that_does_not_start_in_a_drain_is_down_unless_the_drain_has_stopped_it(phase):
    """Another service may take minutes to stop."""
    node = Node(worker(WAITING), b=worker(WAITING))
    node.observed["drain_phase"] = phase
    node.run(120)
    assert node.policy.reports["worker"].is_down is (phase is DrainPhase.WAITING_FOR_JOBS)


@pytest.mark.parametrize(
    "change",
    [{"priority": 0}, {"contends": False}, {"sees_majority": False}, {"seen_at": -(10**12)}],
    ids=lambda change: next(iter(change)),
)
def test_node_that_cannot_lead_is_no_target(change):
    """It has the service waiting."""
    node = Node(worker(FAILING), b=worker(WAITING))
    node.candidate_changes["b"] = change
    assert node.run(100) is None
    assert node.blocker == ServiceMoveBlockReason.NO_SUCCESSOR


@pytest.mark.parametrize("change", [{"priority": 0}, {"seen_at": -(10**12)}], ids=["observer", "dead"])
def test_service_of_a_node_that_is_no_live_candidate_is_not_expected(change):
    """Nothing is reported as absent."""
    node = Node({}, b=worker(WAITING))
    node.candidate_changes["b"] = change
    assert (node.run(700), node.policy.reports, node.policy.is_unused) == (None, {}, True)


def test_nothing_moves_while_the_service_fails_on_three_nodes():
    """A fourth node is ready."""
    node = Node(worker(FAILING), b=worker(FAILING), c=worker(FAILING), d=worker(WAITING))
    assert node.run(100) is None
    assert node.blocker == ServiceMoveBlockReason.FAILS_WIDELY
    del node.others["b"]
    assert node.run(0) == (100, "d")


def test_target_needs_every_service_that_works_on_the_leader():
    """One that has only just disconnected counts too, and a failing one does not."""
    node = Node({"worker": FAILING, "mailer": RUNNING}, b=worker(WAITING))
    assert node.run(100) is None
    node.own["mailer"] = FAILING
    assert node.run(0) == (100, "b")
    del node.own["mailer"]
    assert node.run(100) == (160, "b")


@pytest.mark.parametrize("complete", ["b", "c"])
def test_target_that_can_run_both_failing_services_is_preferred(complete):
    """Otherwise a second hand-over would follow."""
    node = Node({"worker": FAILING, "zipper": FAILING}, b=worker(WAITING), c=worker(WAITING))
    node.others[complete]["zipper"] = WAITING
    assert node.run(30) == (30, complete)


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"has_other_guards": True}, ServiceMoveBlockReason.GUARD),
        ({"can_take_jobs": lambda _node: False}, ServiceMoveBlockReason.JOBS),
    ],
)
def test_other_work_blocks_the_move(change, reason):
    """The reason is published."""
    node = Node(worker(FAILING), b=worker(WAITING))
    node.observed |= change
    assert (node.run(100), node.blocker) == (None, reason)


def test_successor_that_did_not_take_over_is_not_named_again_for_ten_minutes():
    """One that was seen leading may be named at once."""
    node = Node(worker(FAILING), b=worker(WAITING))
    node.run(30)
    node.policy.on_handover("b", 30 * SECOND_NS)
    assert node.run(1000) == (630, "b")
    node.policy.on_handover("b", 630 * SECOND_NS)
    node.observed["holder"] = "b"
    assert node.run(0) == (630, "b")


def test_successor_that_never_took_over_is_forgotten_at_a_later_hand_over():
    """Its name may never appear again."""
    policy = Node(worker(FAILING)).policy
    for name, seconds in (("b", 0), ("c", 500), ("d", 700)):
        policy.on_handover(name, seconds * SECOND_NS)
    assert policy._named_at.keys() == {"c", "d"}


def test_operators_choice_covers_only_the_services_that_were_down():
    """It ends once the service has run here, and with the term."""
    node = Node({"mailer": RUNNING}, b={"worker": WAITING, "mailer": WAITING})
    node.policy.on_chosen(0)
    assert node.run(200) is None
    assert node.blocker == ServiceMoveBlockReason.OPERATOR
    node.own["mailer"] = FAILING
    assert node.run(0) == (200, "b")

    node.own = {"mailer": RUNNING, "worker": FAILING}
    assert node.run(0) is None
    node.observed["term"] = 2
    assert node.run(0) == (200, "b")
    node.observed["term"], node.own["worker"] = 1, RUNNING
    node.observe()
    node.own["worker"] = FAILING
    assert node.run(0) == (200, "b")


def test_choice_that_led_to_no_leadership_is_forgotten():
    """A much later term is not the one that the operator meant."""
    node = Node(worker(FAILING), b=worker(WAITING))
    node.observed = {}
    node.policy.on_chosen(0)
    node.run(30)
    node.observed = {"term": 1}
    assert node.run(0) == (30, "b")


def test_service_that_keeps_waiting_on_the_leader_is_failing_for_an_hour():
    """The mark keeps preemption from returning the leadership."""
    node = Node(worker(WAITING), b=worker(WAITING))
    assert node.run(100) == (60, "b")
    node.observed = {}
    node.run(3599)
    assert node.policy.reports["worker"] == ServiceReport("default", "worker", FAILING, failed_ms=60_000)
    node.run(1)
    assert node.policy.reports["worker"].state is WAITING


def test_service_that_is_installed_after_a_long_absence_is_not_failing():
    """It waits for a moment before it starts."""
    node = Node({}, b=worker(WAITING), c={})
    node.run(300)
    node.own = worker(WAITING)
    assert node.run(59) is None


def test_nodes_without_a_service_of_the_leader_are_unsuitable_until_a_minute_after_its_stop():
    """A unit stops before its agent, and the successor is chosen after that."""
    node = Node(worker(RUNNING), b=worker(WAITING), c=worker(FAILING), d={})
    node.observe()
    node.own = {}
    node.run(59)
    assert node.policy.unsuitable_nodes == {"c", "d"}
    node.second += 1
    node.observe()
    assert node.policy.unsuitable_nodes == set()


def test_forgiven_mark_allows_a_move_but_no_preemption():
    """It does not count towards the three failing nodes, and neither does it block for a second service."""
    both = {"worker": FORGIVEN, "mailer": FORGIVEN}
    node = Node({"worker": MARKED, "mailer": RUNNING}, b=both | worker(MARKED), c=both)
    assert node.run(100) == (5, "c")
    assert node.policy.unsuitable_nodes == {"b", "c"}


@pytest.mark.parametrize("unmarked", ["b", "c"])
def test_unmarked_target_is_preferred_to_a_forgiven_one(unmarked):
    """The forgiven node may really be broken."""
    node = Node(worker(RUNNING), b=worker(FORGIVEN), c=worker(FORGIVEN))
    node.others[unmarked] = worker(WAITING)
    node.run(30)
    node.own = worker(MARKED)
    assert node.run(0) == (30, unmarked)


def test_forgiven_mark_in_an_entry_from_before_this_term_allows_no_move():
    """That node may just have failed again."""
    node = Node(worker(MARKED), b=worker(FORGIVEN))
    node.candidate_changes["b"] = {"seen_at": -1}
    assert node.run(8) is None


def test_mark_is_forgivable_only_after_a_later_stable_run_on_the_leader():
    """An entry that was written while this node still led shows an earlier run."""
    node = Node(worker(MARKED), b=worker(STABLE), c=worker(RUNNING))
    node.observe()
    node.observed = {"holder": "b"}
    node.observe()
    assert node.policy.forgivable_services() == []
    node.run(1)
    assert node.policy.forgivable_services() == ["worker"]
    node.observed = {"holder": "c"}
    node.observe()
    assert node.policy.forgivable_services() == []


def test_forgiven_service_that_does_not_start_on_the_leader_is_down_after_a_minute():
    """Its `leader run` is frozen, and so cannot renew the mark."""
    node = Node(worker(FORGIVEN), b=worker(WAITING))
    assert node.run(100) == (60, "b")
    node.observed = {}
    node.run(100)
    assert node.policy.reports["worker"].is_down


@pytest.mark.parametrize("state", [WAITING, FORGIVEN], ids=["unmarked", "forgiven"])
@pytest.mark.parametrize("ended", ["drain_phase", "term"])
def test_drained_service_is_down_from_five_minutes_until_the_drain_or_the_term_ends(state, ended):
    """The time counts from its own stop. It causes no hand-over, and its mark is unchanged afterwards."""
    node = Node(worker(RUNNING), b=worker(WAITING))
    node.observed["drain_phase"] = DrainPhase.STOPPING_SERVICES
    node.run(400)
    node.own = worker(state)
    assert (node.run(300), node.policy.reports, node.policy.is_pending) == (None, reports(node.own), True)
    assert node.run(10) is None
    report = node.policy.reports["worker"]
    assert (report.is_down, report.is_drained, report.failed_ms) == (True, True, 701_000)
    del node.observed[ended]
    assert (node.run(10), node.policy.reports) == (None, reports(node.own))


def test_leftover_process_counts_as_down_once_its_drain_is_over_but_causes_no_move():
    """A hand-over would kill it."""
    node = Node(worker({"state": RUNNING, "leftover": "celery (pid 7)"}), b=worker(WAITING))
    node.observed["drain_phase"] = DrainPhase.STOPPING_SERVICES
    assert (node.run(100), node.policy.reports["worker"].is_down) == (None, False)
    del node.observed["drain_phase"]
    assert node.run(100) is None
    assert (node.policy.reports["worker"].is_down, node.policy.reports["worker"].failed_ms) == (True, 100_000)


LEFTOVER = {"state": RUNNING, "leftover": "celery (pid 7)"}
STOPPING = {"term": 1, "drain_phase": DrainPhase.STOPPING_SERVICES}


@pytest.mark.parametrize(
    ("state", "observed", "is_pending"),
    [
        pytest.param(RUNNING, {"term": 1}, False, id="running"),
        pytest.param(WAITING, {"term": 1}, True, id="waiting"),
        pytest.param(FAILING, {"term": 1}, True, id="failing"),
        pytest.param(LEFTOVER, STOPPING, True, id="leftover process"),
        pytest.param(FAILING, {}, False, id="follower"),
    ],
)
def test_policy_is_pending_only_on_a_leader_that_does_not_run_all_services(state, observed, is_pending):
    """Elsewhere, time alone changes nothing."""
    node = Node({"mailer": RUNNING, "worker": state})
    node.observed = observed
    node.observe()
    assert node.policy.is_pending is is_pending


@pytest.mark.parametrize(
    ("own", "other"), [(worker(RUNNING), {}), ({}, worker(WAITING))], ids=["here", "on b"]
)
def test_policy_is_unused_a_minute_after_the_last_service(own, other):
    """Its unit may only be restarting."""
    node = Node(own, b=other)
    node.observe_at(100)
    node.own, node.others["b"] = {}, {}
    node.observe_at(159)
    assert not node.policy.is_unused
    node.observe_at(160)
    assert node.policy.is_unused


@pytest.mark.parametrize(
    ("own", "reason"),
    [({"mailer": FAILING, "worker": FAILING}, "mailer is failing"), (worker(FAILING), "mailer is absent")],
)
def test_proposal_names_the_first_service_that_is_down_until_all_run(own, reason):
    """The reason appears in the log and the history."""
    node = Node(own, b={"mailer": WAITING, "worker": WAITING})
    node.observe_at(0, 60)
    assert node.policy.proposal.reason == f"the service {reason} on this node"
    node.own = {"mailer": RUNNING, "worker": RUNNING}
    node.observe()
    assert node.policy.proposal is None


@pytest.mark.parametrize(
    ("own", "successor"), [(worker(FAILING), None), ({}, "d")], ids=["failing", "absent"]
)
def test_leader_counts_among_the_three_failing_nodes_only_if_it_has_the_service(own, successor):
    """Its absence does not show that the service is broken."""
    node = Node(own, b=worker(FAILING), c=worker(FAILING), d=worker(WAITING))
    node.observe_at(0, 60)
    assert getattr(node.policy.proposal, "successor", None) == successor


def test_node_on_which_a_working_service_fails_is_no_target():
    """The hand-over would trade one service for the other."""
    node = Node({"worker": FAILING, "mailer": RUNNING}, b={"worker": WAITING, "mailer": FAILING})
    node.observe_at(0, 30)
    assert (node.policy.proposal, node.blocker) == (None, ServiceMoveBlockReason.NO_SUCCESSOR)


def test_target_with_every_service_is_preferred_despite_a_forgiven_mark_and_a_lower_priority():
    """Node b would have to hand over again."""
    node = Node(
        {"worker": FAILING, "zipper": FAILING}, b=worker(WAITING), c={"worker": WAITING, "zipper": FORGIVEN}
    )
    node.candidate_changes["c"] = {"priority": 1}
    node.observe_at(0, 30)
    assert node.policy.proposal.successor == "c"


@pytest.mark.parametrize(("led_from_s", "pinned"), [(114, {"worker", "zipper"}), (115, set())])
def test_operators_choice_pins_what_is_down_when_the_term_begins(led_from_s, pinned):
    """That must be within a lease and 5 s. A service stays pinned until it runs, and no other is added."""
    node = Node({"mailer": WAITING, "worker": FAILING, "zipper": FAILING})
    node.observed = {}
    node.policy.on_chosen(100 * SECOND_NS)
    node.observe_at(100)
    node.observed = {"term": 1}
    node.observe_at(led_from_s)
    assert node.policy.pin.services == pinned
    node.own = {"mailer": FAILING, "worker": WAITING, "zipper": RUNNING}
    node.observe()
    assert node.policy.pin.services == pinned - {"zipper"}


@pytest.mark.parametrize("interruption", [worker(RUNNING), {}], ids=["started", "disconnected"])
def test_service_that_did_not_start_is_no_longer_failing_once_it_has_started_or_reconnected(interruption):
    """Its `leader run` is then no longer frozen."""
    node = Node(worker(WAITING))
    node.observe_at(0, 60)
    assert node.policy.reports["worker"].is_down
    for own in (interruption, worker(WAITING)):
        node.own = own
        node.observe()
        assert node.policy.reports == reports(node.own)


@pytest.mark.parametrize(
    ("state", "term"), [(RUNNING, 1), (WAITING, 0), (LEFTOVER, 0)], ids=["leader", "follower", "leftover"]
)
def test_report_of_a_service_that_does_what_it_should_never_changes(state, term):
    """A service runs on the leader, and waits on a follower."""
    node = Node(worker(state))
    node.observed = {"term": term}
    node.observe_at(0, 600)
    assert node.policy.reports == reports(node.own)


@pytest.mark.parametrize(
    ("own", "holder", "forgivable"),
    [
        (worker(MARKED), "b", ["worker"]),
        (worker(FORGIVEN), "b", []),
        ({}, "b", []),
        (worker(MARKED), "dead", []),
    ],
    ids=["marked", "already forgiven", "absent", "dead leader"],
)
def test_only_a_new_mark_is_forgiven_by_a_live_leaders_stable_run(own, holder, forgivable):
    """A dead node's entry stays in the registry."""
    node = Node(own, b=worker(STABLE), dead=worker(STABLE))
    node.observed, node.candidate_changes["dead"] = {"holder": holder}, {"seen_at": 90 * SECOND_NS}
    node.observe_at(100)
    assert node.policy.forgivable_services() == forgivable


@pytest.mark.parametrize(("seen_s", "forgivable"), [(105, []), (106, ["worker"])])
def test_stable_run_must_be_reported_after_this_node_noticed_the_end_of_its_term(seen_s, forgivable):
    """It was last observed leading at second 100, and following at 105."""
    node = Node(worker(MARKED), b=worker(STABLE))
    node.observe_at(100)
    node.observed = {"holder": "b"}
    node.observe_at(105)
    node.candidate_changes["b"] = {"seen_at": seen_s * SECOND_NS}
    node.observe_at(106)
    assert node.policy.forgivable_services() == forgivable
