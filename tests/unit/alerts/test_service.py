"""The choice of the nodes that send alerts, and test alerts."""

import pytest

from leader.membership.entry import ALERTS, FAILED_PREFIX, NOTIFICATIONS, SYNC_FAILING
from leader.model.cluster_state import DeliveryFailure
from tests.unit.agent.offline_agent import offline_agent, register_node_b


@pytest.mark.parametrize(
    ("has_failed", "other_age_ms", "senders"),
    [(False, 0, {"a", "b"}), (True, 0, {"b"}), (True, 3_600_000, {"a", "b"})],
    ids=["healthy", "replaced", "other node is dead"],
)
async def test_node_whose_alerts_failed_sends_only_if_no_other_can(
    tmp_path, has_failed, other_age_ms, senders
):
    """The others have chosen another sender, so each alert would arrive twice."""
    with offline_agent(tmp_path, jobs={"on_trouble": ["true"]}) as agent:
        register_node_b(agent, other_age_ms, features=(NOTIFICATIONS,))
        service = agent.features.alerts.require()
        if has_failed:
            agent.features.alerts.scope.fail(RuntimeError("planted fault"))
        assert service.state().notifiers == senders


async def test_test_alert_tries_every_command_and_warns_of_a_missing_program(tmp_path):
    """A failing command does not keep the alert from the next one."""
    commands = ["/missing/pager", f'echo "$LEADER_SUMMARY" >{tmp_path}/alert']
    with offline_agent(tmp_path, jobs={"on_trouble": commands}) as agent:
        failure, success = await agent.features.alerts.require().send_test()
        assert failure.startswith("exited with 127")
        assert success == ""
        assert (
            (tmp_path / "alert").read_text().startswith(f"{agent.status.view().cluster}: test alert from a")
        )
        assert "lacks the program pager" in agent.status.view().untold


@pytest.mark.parametrize(("age_ms", "is_shown"), [(0, True), (3_600_000, False)], ids=["alive", "dead"])
async def test_failing_alert_command_is_shown_only_while_its_node_is_alive(tmp_path, age_ms, is_shown):
    """A dead node cannot withdraw its record."""
    with offline_agent(tmp_path) as agent:
        register_node_b(agent, age_ms)
        service = agent.features.alerts.require()
        service._failure_table.put("b", (DeliveryFailure("b", "0.9.0", "abc123", 1, "exited with 1", None),))
        assert ("exited with 1" in service.delivery_problem) is is_shown


@pytest.mark.parametrize(
    ("features", "senders"),
    [
        ((), {"a", "b"}),
        ((SYNC_FAILING,), {"a"}),
        ((FAILED_PREFIX + ALERTS,), {"a"}),
        ((NOTIFICATIONS,), {"b"}),
    ],
    ids=["able", "sync failing", "alerts failed", "has a command"],
)
async def test_every_able_node_raises_alerts_for_the_log_unless_one_has_a_command(
    tmp_path, features, senders
):
    """Node a has no alert command."""
    with offline_agent(tmp_path) as agent:
        register_node_b(agent, features=features)
        service = agent.features.alerts.require()
        assert service._with_log_senders(service.state()).notifiers == senders
