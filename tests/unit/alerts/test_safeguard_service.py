"""The leader's publication of its cron failover checks."""

from types import SimpleNamespace

from leader.alerts.safeguard_service import SafeguardService
from leader.config.load import from_document
from tests.unit.problems.safeguard_examples import healthy_state


def test_publication_reads_the_cluster_state_once_for_all_elections() -> None:
    """Of 100 elections, only `default` has a job, and so only it gets a record."""
    elections = {name: {} for name in ["default", *(f"e{number}" for number in range(99))]}
    document = {
        "cluster": "prod",
        "quorum": {"instances": ["redis://127.0.0.1:6379"]},
        "elections": elections,
    }
    reads = []

    def read_state():
        reads.append(healthy_state())
        return reads[-1]

    cluster = SimpleNamespace(state=read_state, leading_term=lambda _: 7, handover_block=lambda _: None)
    records = {}
    table = SimpleNamespace(get=records.get, put=records.__setitem__)

    SafeguardService(from_document(document, "leader.toml", None), table, cluster, lambda: None)._publish()

    assert list(records) == ["default"]
    assert len(reads) == 1
