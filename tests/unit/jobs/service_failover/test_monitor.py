"""What the monitor tells the services' policy, and how it carries out the result. The policy is scripted."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base.scheduling import CoalescingTimer
from leader.election.rules.calls import HandoverAnnouncement
from leader.jobs.service_failover import monitor
from leader.jobs.service_failover.monitor import MAX_ABSENT_REPORTS, ServiceFailoverMonitor
from leader.jobs.service_failover.policy import OperatorPin
from leader.model.services import ServiceReport, ServiceState

RUNNING, WAITING, FAILING, ABSENT = (
    ServiceReport("default", "worker", ServiceState[state])
    for state in ("RUNNING", "WAITING", "FAILING", "ABSENT")
)


class Policy:
    """Records its inputs, and reports the local services unchanged."""

    is_pending = is_unused = False
    proposal, unsuitable_nodes, forgivable = None, frozenset("c"), ()

    def __init__(self):
        self.observations, self.calls, self.reports = [], [], {}

    def observe(self, observed, *_):
        self.observations.append(observed)
        self.reports = self.reports | observed.local
        self.pin = getattr(self, "next_pin", self.pin)

    def forgivable_services(self):
        return self.forgivable

    def missing_on(self, node):
        return [] if node == "b" else ["worker"]

    def on_chosen(self, _now):
        self.calls.append("chosen")

    def on_handover(self, successor, _now):
        self.calls.append(successor)


class Node:
    """Follower a of leader b, with the components that its monitor uses."""

    def __init__(self, directory, monkeypatch):
        self.policy, self.own, self.remote, self.guards = Policy(), [WAITING], {}, []
        self.fed, self.announced, self.forgiven, self.is_job_due = [], [], [], False
        monkeypatch.setattr(monitor, "ServiceHandoverPolicy", lambda *_: self.policy)
        monkeypatch.setattr(monitor, "announce_operator_choice", self._announce)
        elector = SimpleNamespace(
            election_state=SimpleNamespace(current_holder=lambda _now: SimpleNamespace(node="b")),
            leading_term=lambda _now: 0,
            role_since=0,
            lease_ns=1,
            call_timeout_ns=1,
        )
        driver = SimpleNamespace(
            electors={"default": elector},
            guards=SimpleNamespace(of=lambda _: self.guards, has_other_than_services=lambda _: False),
            member=SimpleNamespace(drain_phase=lambda _: None),
            workers={},
            feed=lambda _election, event: self.fed.append(event),
        )
        self.monitor = ServiceFailoverMonitor(
            "a",
            driver=driver,
            services=self,
            registry=self,
            cron=SimpleNamespace(must_wait=lambda _election: self.is_job_due),
            runtime_directory=directory,
            make_timer=CoalescingTimer,
        )

    async def _announce(self, _workers, _election, successor, _timeout_ns):
        self.announced.append(successor)

    def reports(self):
        return {(report.election, report.name): report for report in self.own}

    def notify_stable_elsewhere(self, _election, name):
        self.forgiven.append(name)

    def nodes(self):
        return {node: (0, SimpleNamespace(services=reports)) for node, reports in self.remote.items()}

    def candidates(self, *_):
        return ()


@pytest.fixture
async def node(tmp_path, monkeypatch, virtual_clock):  # noqa: ARG001 - the timers are virtual
    """Provide the node, before its first check."""
    return Node(tmp_path, monkeypatch)


@pytest.mark.parametrize(
    ("own", "guarded", "seen"),
    [(RUNNING, "worker", RUNNING), (RUNNING, "other", WAITING), (FAILING, "", FAILING)],
)
async def test_service_counts_as_running_only_with_its_guard(node, own, guarded, seen):
    """A frozen `leader run` reports no exit."""
    node.own, node.guards = [own], [SimpleNamespace(service="mail"), SimpleNamespace(service=guarded)]
    node.monitor.update()
    assert node.monitor.reports() == (seen,)


async def test_policy_sees_only_the_services_that_other_nodes_have(node):
    """The node's own entry is outdated, and an unknown election gets no policy."""
    node.own = [ServiceReport("unknown", "worker", ServiceState.WAITING)]
    node.remote = {"a": [FAILING], "b": [RUNNING], "c": [ABSENT], "old": None}
    node.monitor.update()
    (observed,) = node.policy.observations
    assert (observed.remote, observed.holder) == ({"b": {"worker": RUNNING}}, "b")


async def test_reports_of_absent_services_come_last_and_are_limited(node):
    """They must fit into the registry entry."""
    node.policy.reports = dict.fromkeys(range(MAX_ABSENT_REPORTS + 1), ABSENT)
    node.monitor.update()
    assert node.monitor.reports() == (WAITING, *[ABSENT] * MAX_ABSENT_REPORTS)


async def test_hand_over_waits_for_a_due_job_and_has_no_cooldown(node):
    """This node leads again if the successor does not take over."""
    node.policy.proposal, node.is_job_due = SimpleNamespace(reason="it fails", successor="b"), True
    node.monitor.update()
    assert not node.fed
    node.is_job_due = False
    node.monitor.update()
    assert ([request.cooldown for request in node.fed], node.policy.calls) == ([False], ["b"])


@pytest.mark.parametrize(("is_pending", "checks"), [(True, 4), (False, 1)])
async def test_only_a_pending_policy_is_checked_every_second(node, is_pending, checks):
    """An idle agent should not wake up."""
    node.policy.is_pending = is_pending
    node.monitor.update()
    await asyncio.sleep(3.5)
    assert len(node.policy.observations) == checks


@pytest.mark.parametrize(
    ("event", "has_policy", "checks"),
    [("gained", True, 1), ("lost", True, 1), ("paused", True, 0), ("lost", False, 0)],
)
async def test_change_of_leadership_causes_a_check(node, event, has_policy, checks):
    """A policy that is no longer used is dropped."""
    node.policy.is_unused = not has_policy
    node.monitor.update()
    node.monitor.on_event({"event": event})
    await asyncio.sleep(0.1)
    assert len(node.policy.observations) == 1 + checks
    assert node.monitor.unsuitable_nodes("default") == ({"c"} if has_policy else set())


@pytest.mark.parametrize(
    ("sender", "successors", "is_chosen"),
    [
        ("a", {"default": "a"}, True),
        ("b", {"default": "a"}, False),
        ("b", {"default": "b"}, False),
        ("a", {"x": "a"}, False),
    ],
)
async def test_only_an_operators_choice_of_this_node_pins_it(node, sender, successors, is_chosen):
    """Such a message names the successor as its sender. An ordinary hand-over names the leader."""
    node.monitor.update()
    node.monitor.on_announcement(HandoverAnnouncement(sender, successors))
    assert (node.policy.calls, len(node.policy.observations)) == (["chosen"] * is_chosen, 1 + is_chosen)


@pytest.mark.parametrize(
    ("successor", "is_chosen", "advice"),
    [("b", True, ""), ("", False, ""), ("c", False, "another node takes over"), ("c", True, "you fix that")],
)
async def test_successor_without_the_service_gets_a_warning(node, successor, is_chosen, advice):
    """If the operator chose it, it is told to keep leading."""
    assert not await node.monitor.confirm_successor("default", "c", is_chosen=True)
    node.monitor.update()
    warning = await node.monitor.confirm_successor("default", successor, is_chosen=is_chosen)
    assert (bool(warning), advice in warning) == (bool(advice), True)
    assert node.announced == (["c"] if advice == "you fix that" else [])


async def test_operators_choice_survives_a_reload(node, tmp_path, monkeypatch):
    """The file is in the runtime directory."""
    node.policy.next_pin = pin = OperatorPin(7, frozenset({"worker"}))
    node.monitor.update()
    reloaded = Node(tmp_path, monkeypatch)
    reloaded.monitor.update()
    assert reloaded.policy.pin == pin


async def test_service_that_is_stable_elsewhere_is_forgiven(node):
    """Its supervisor here may then try it again."""
    node.policy.forgivable = ["worker"]
    node.monitor.update()
    assert node.forgiven == ["worker"]


async def test_each_failure_is_logged_once(node, caplog):
    """A second one after a recovery is logged again."""
    for report in (FAILING, FAILING, WAITING, FAILING):
        node.own = [report]
        node.monitor.update()
    assert caplog.messages == ["the service worker is failing on this node"] * 2


async def test_service_that_a_drain_has_stopped_is_not_logged_as_failing(node, caplog):
    """Its report has that state only for the sake of older agents."""
    node.own = [replace(FAILING, is_drained=True)]
    node.monitor.update()
    assert caplog.messages == ["the service worker is stopped by a drain on this node"]


async def test_pin_file_exists_only_while_a_service_is_pinned(node, tmp_path):
    """The pin ends once the service has run."""
    for services, files in (({"worker"}, [monitor.PIN_FILE_NAME]), ((), [])):
        node.policy.next_pin = OperatorPin(7, frozenset(services))
        node.monitor.update()
        assert [path.name for path in tmp_path.iterdir()] == files


async def test_election_keeps_its_policy_between_checks(node, monkeypatch):
    """The policy has the timers."""
    monkeypatch.setattr(monitor, "ServiceHandoverPolicy", lambda *_: Policy())
    node.monitor.update()
    node.own = []
    node.monitor.update()
    assert node.monitor.reports() == (WAITING,)
