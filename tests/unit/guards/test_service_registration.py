"""A service's connection to its agent: responses, events and retries, in virtual time."""

import socket
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from leader.guards.restart_policy import ServiceRestartPolicy
from leader.guards.service_lock import ServiceLock
from leader.guards.service_registration import MAX_RESPONSE_BYTES, ServiceRegistration
from leader.model.services import FailingMark
from tests.unit.guards.virtual_agent import LEASE_MS, REGISTERED, json_line, response

GAINED = json_line(event="gained")


@pytest.fixture
def restarts() -> ServiceRestartPolicy:
    """Provide the state of a service that has never run."""
    return ServiceRestartPolicy("default", "worker")


@pytest.fixture
def registration(agent, restarts, path: Path) -> Iterator[ServiceRegistration]:  # noqa: ARG001
    """Provide a registration that has not connected yet."""
    with closing(
        ServiceRegistration(str(path), restarts, ServiceLock(str(path), "default", "worker"))
    ) as new:
        yield new


def exchange(registration: ServiceRegistration) -> None:
    """Send the request if it is due, and read what has arrived."""
    registration.maintain()
    registration.maintain()


def state(registration: ServiceRegistration) -> tuple[bool, bool, str]:
    """Return whether it is accepted, whether the agent is unable to register it, and the refusal."""
    return registration.is_accepted, registration.is_unavailable, registration.refusal


def test_new_registration_is_due_at_once_and_has_no_response(registration) -> None:
    """The service must not start yet."""
    assert (state(registration), registration.lease_ms) == ((False, False, ""), 0)
    assert (registration.poll_timeout_ms, registration.fileno()) == (0, -1)


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (REGISTERED, (True, False, "")),
        (response(403, error="not allowed"), (False, False, "not allowed")),
        (response(409, error="too many"), (False, False, "too many")),
        (response(404, error="no such election"), (False, True, "")),
        (response(503, error="the feature is down"), (False, True, "")),
    ],
)
def test_response_accepts_or_refuses_the_service_or_does_neither(
    registration, agent, answer, expected
) -> None:
    """The connection stays open until the agent closes it."""
    agent.registration_response = answer
    exchange(registration)
    assert (state(registration), agent.registrations[0].is_open) == (expected, True)


def test_refusal_is_kept_after_the_agent_has_closed_the_connection(registration, agent) -> None:
    """It closes the connection after every error."""
    agent.registration_response = response(403, error="not allowed")
    exchange(registration)
    agent.registrations[0].hang_up()
    assert (registration.maintain(), registration.refusal) == (-1, "not allowed")


def test_stream_may_arrive_byte_by_byte(registration, agent) -> None:
    """Only a complete line counts, and only once."""
    agent.registration_response, counts = b"", []
    descriptor = registration.maintain()
    for byte in REGISTERED + GAINED + json_line(event="from-a-newer-agent") + GAINED:
        counts.append((registration.is_accepted, registration.leadership_count))
        agent.registrations[0].send(bytes([byte]))
        assert registration.maintain() == descriptor
    assert counts.count((False, 0)) == len(REGISTERED)
    assert (registration.lease_ms, registration.leadership_count) == (LEASE_MS, 2)


def test_event_in_the_same_packet_as_the_greeting_is_read(registration, agent) -> None:
    """Nothing would wake the service for it."""
    agent.registration_response += GAINED
    exchange(registration)
    assert registration.leadership_count == 1


@pytest.mark.parametrize(
    "data", [b"no json\n", b"{}\n", b"[]\n", b" " * (MAX_RESPONSE_BYTES + 1)], ids=lambda data: repr(data[:8])
)
def test_malformed_or_endless_event_closes_the_connection(registration, agent, data) -> None:
    """The service itself keeps running."""
    exchange(registration)
    agent.registrations[0].send(data)
    exchange(registration)
    assert (registration.is_accepted, registration.fileno(), agent.registrations[0].is_open) == (
        False,
        -1,
        False,
    )


def test_lost_connection_is_retried_once_a_second(registration, clock, agent) -> None:
    """Half a line from the old connection is dropped."""
    exchange(registration)
    agent.registrations[0].send(GAINED[:5])
    registration.maintain()
    agent.restart(down_s=1.5)
    waits_ms = []
    while registration.maintain() < 0:
        waits_ms.append(registration.poll_timeout_ms)
        clock.sleep(1)
    registration.maintain()
    assert (waits_ms, registration.is_accepted) == ([1001, 1001], True)
    assert [connection.seconds for connection in agent.registrations] == [0, 2]


def test_overdue_retry_has_no_negative_timeout(registration, clock, agent) -> None:
    """`poll` would wait forever."""
    agent.is_down = True
    registration.maintain()
    clock.sleep(5)
    assert registration.poll_timeout_ms == 1


def test_each_change_of_the_state_is_sent_at_once(registration, restarts, clock, agent) -> None:
    """The timeout names the time at which the command counts as stable."""
    exchange(registration)
    restarts.on_start(clock.now_ns, term=7)
    assert registration.poll_timeout_ms == 0
    exchange(registration)
    assert registration.poll_timeout_ms == 60_001
    clock.sleep(60)
    exchange(registration)
    assert [
        (b'"running"' in each.request, b'"is_stable": true' in each.request) for each in agent.registrations
    ] == [*((False, False), (True, False), (True, True))]


@pytest.mark.parametrize("ending", ["accepted", "closed", "unreachable"])
def test_accepted_state_stays_registered_until_a_later_one_is_accepted(
    registration, restarts, clock, agent, ending
) -> None:
    """In a gap, the agent would publish the service as absent. An unanswered state is dropped."""
    exchange(registration)
    agent.registration_response = b""
    restarts.on_start(clock.now_ns, term=7)
    exchange(registration)
    registration.report_leftover("celery (pid 812)")
    exchange(registration)
    assert [connection.is_open for connection in agent.registrations] == [True, False, True]
    assert not registration.is_accepted
    if ending == "accepted":
        agent.registrations[2].send(REGISTERED)
        registration.maintain()
    elif ending == "closed":
        registration.close()
    else:
        agent.is_down = True
        restarts.on_stop(clock.now_ns)
        registration.maintain()
    assert [connection.is_open for connection in agent.registrations] == [False, False, ending == "accepted"]


def test_registration_ends_although_the_supervisor_has_inherited_its_descriptor(registration, agent) -> None:
    """The agent would keep the outdated state."""
    with socket.fromfd(registration.maintain(), socket.AF_UNIX, socket.SOCK_STREAM):
        registration.close()
        assert not agent.registrations[0].is_open


def test_stable_run_elsewhere_forgives_the_failing_mark(registration, restarts, clock, agent) -> None:
    """It is no new leadership."""
    for _ in range(3):
        restarts.on_start(clock.now_ns, term=7)
        restarts.on_exit(1, clock.now_ns, 0)
    exchange(registration)
    agent.tell_service("stable-elsewhere")
    registration.maintain()
    assert (restarts.report(clock.now_ns).mark, registration.leadership_count) == (FailingMark.FORGIVEN, 0)


def test_greeting_names_the_directory_of_the_private_lock(restarts, agent, path: Path) -> None:  # noqa: ARG001
    """The other copy's socket is in another directory, so only that lock can exclude it."""
    for name in ("private", "elsewhere"):
        (path.parent / name).mkdir()
    lock, other = (
        ServiceLock(str(each), "default", "worker") for each in (path, path.parent / "elsewhere/s")
    )
    other.set_private_directory("../private")
    assert other.try_acquire()
    with closing(ServiceRegistration(str(path), restarts, lock)) as registration:
        exchange(registration)
    assert not lock.try_acquire()
    other.release()
