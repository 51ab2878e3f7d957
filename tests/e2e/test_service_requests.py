"""The load that a waiting `leader run --service` puts on its agent, counted in requests."""

from tests.integration.long_leases import long_lease_cluster
from tests.support.polling import until
from tests.support.request_counter import RequestCounter

FOREVER_REQUESTS = 40


def test_waiting_service_sends_a_tenth_of_the_requests_of_waiting_run_at_most():
    """`--forever` polls. The service is woken by its agent, and its few requests are those of its start."""
    with long_lease_cluster("a", elections={"observed": 0, "default": 1}) as cluster:
        node = cluster.nodes["a"]
        with RequestCounter(node.socket, "service") as service, RequestCounter(node.socket, "run") as forever:
            waiting = node.begin(
                "run", "observed", "--socket", str(service.path), "--service", "x", "--", "true"
            )
            until(lambda: service.count >= 2, "the service has registered, and has queried the leadership")
            node.begin("run", "observed", "--socket", str(forever.path), "--forever", "--", "true")
            until(lambda: forever.count, "`--forever` has started")
            before = service.count
            until(lambda: forever.count >= FOREVER_REQUESTS, "`--forever` polls")
            assert service.count - before <= forever.count // 10
            assert waiting.poll() is None
