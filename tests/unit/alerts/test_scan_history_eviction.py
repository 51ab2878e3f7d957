"""Which scan histories a full table keeps."""

from leader.alerts.records import SCAN_HISTORY_SCHEMA
from leader.model.cluster_state import ScanHistory
from leader.records.table import ReplicatedRecordTable


def test_incomplete_scan_outlasts_the_records_of_later_nodes() -> None:
    """Its node could not write it again, so its warning would end without a repair."""
    table = ReplicatedRecordTable(SCAN_HISTORY_SCHEMA)
    table.put("web1", ScanHistory("1.0", incomplete_since_ms=5))
    for number in range(SCAN_HISTORY_SCHEMA.max_records):
        table.put(f"replica-{number}", ScanHistory("1.0"), min_version=table.records["web1"].version + 1)
    assert "web1" in table
