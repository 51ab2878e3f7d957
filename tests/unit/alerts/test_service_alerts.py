"""Each service has its own alert, unless an agent of 0.5 can send."""

from dataclasses import replace

import pytest

from leader.model.services import service_statuses
from tests.simulation.alert_cluster import RELEASE_FEATURES, AlertCluster
from tests.unit.problems.test_service_problems import FAILING, STABLE

WITH_OLDER_NODE = {
    "older_features": {"old": RELEASE_FEATURES["0.5"]},
    "alive": {"a", "old"},
    "notifiers": {"a", "old"},
}


@pytest.fixture
def cluster():
    """Provide one node."""
    return AlertCluster([], "a")


def run(cluster, down="", on_follower=(), **overrides):
    """Let these services fail for five minutes. Return each notification's service and outcome."""
    reports = tuple(replace(FAILING if name in down else STABLE, name=name) for name in ("mailer", "worker"))
    cluster.overrides = {
        "services": service_statuses({"a": reports, "b": on_follower}, {"default": "a"}),
        **overrides,
    }
    cluster.messages.clear()
    cluster.run(5)
    alerts = (notification.alert for _, notification in cluster.messages)
    return [f"{alert.problem.subject} {alert.resolution or alert.problem.kind}" for alert in alerts]


def open_tables(cluster):
    """Return the table of each open alert."""
    return sorted(
        alert.problem.properties.table for alert in cluster.tables.alerts.values() if not alert.is_closed
    )


@pytest.mark.parametrize(("first", "second"), [("mailer", "worker"), ("worker", "mailer")])
@pytest.mark.parametrize(
    "others",
    [
        {},
        WITH_OLDER_NODE | {"older_features": {"old": RELEASE_FEATURES["0.4"]}},
        WITH_OLDER_NODE | {"notifiers": {"a"}},
    ],
    ids=["alone", "beside 0.4", "beside 0.5 without a command"],
)
def test_second_service_gets_its_own_alarm_and_recovery(cluster, first, second, others):
    """The order of their names does not matter."""
    assert run(cluster, first, **others) == [f"{first} service-down"]
    assert run(cluster, "mailer worker", **others) == [f"{second} service-down"]
    assert run(cluster, second, **others) == [f"{first} recovered"]
    assert run(cluster, **others) == [f"{second} recovered"]


def test_open_alert_moves_silently_when_the_last_older_sender_is_gone(cluster):
    """A restart of that node changes nothing. The service that had no alert gets one."""
    assert run(cluster, "mailer worker", **WITH_OLDER_NODE) == ["mailer service-down"]
    assert run(cluster, "mailer worker", recently_seen={"old"}) == []
    assert open_tables(cluster) == ["alerts-v4"]
    assert run(cluster, "mailer worker") == ["worker service-down"]
    assert open_tables(cluster) == ["declared-alerts"] * 2
    assert run(cluster) == ["mailer recovered", "worker recovered"]


def test_open_alert_moves_back_when_an_older_sender_returns(cluster):
    """That node would raise it again."""
    assert len(run(cluster, "mailer worker")) == 2
    assert run(cluster, "mailer worker", **WITH_OLDER_NODE) == []
    assert open_tables(cluster) == ["alerts-v4", "declared-alerts"]
    assert run(cluster, **WITH_OLDER_NODE) == ["mailer recovered", "worker recovered"]


def test_open_alert_replaces_a_closed_one_when_it_moves(cluster):
    """The service has failed before under the other key. Its alarm is not repeated."""
    assert run(cluster, "mailer") == ["mailer service-down"]
    assert run(cluster) == ["mailer recovered"]
    assert run(cluster, "mailer", **WITH_OLDER_NODE) == ["mailer service-down"]
    assert run(cluster, "mailer") == []
    assert open_tables(cluster) == ["declared-alerts"]
    assert run(cluster) == ["mailer recovered"]


def test_move_of_a_service_is_not_repeated_after_an_upgrade(cluster):
    """The follower stays marked for an hour."""
    marked = (replace(FAILING, failed_ms=cluster.now_ms),)
    assert run(cluster, on_follower=marked, **WITH_OLDER_NODE) == ["worker service-moved"]
    assert run(cluster, on_follower=marked) == []
