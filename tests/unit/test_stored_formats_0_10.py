"""Today's readers give the meaning that was stored to each format that version 0.10 introduced.

`test_stored_formats.py` shows that decoding drops nothing from the records, inventories and node entries.
"""

import json

import msgspec
import pytest

from leader.base.codec import encode_json
from leader.jobs.history.disable_carry_over import DISABLED_LINE_SCHEMA, line_fingerprints
from leader.jobs.history.records import DISABLE_SCHEMA, HISTORY_SCHEMA
from leader.membership.entry import find_server_nodes
from leader.node.candidate_recorder import FORGOTTEN_NODES_SCHEMA, KNOWN_CANDIDATES_SCHEMA, RECORD_KEY
from leader.node.origin import Origin
from tests.e2e.released import RELEASES_WITH_CLAIMING_LINES
from tests.samples.claiming_lines import NAMED_JOB, OTHER_CLUSTER
from tests.samples.stored import CLAIMING_LINES, INSTALLATION, read_json
from tests.unit.stored_samples import assert_same_json, read_inventory, read_node_entry, read_table

pytestmark = pytest.mark.parametrize("commit", RELEASES_WITH_CLAIMING_LINES)


@pytest.fixture
def sample(commit: str) -> str:
    """The samples with a line that runs every minute, one with a generated name, and a named one."""
    return f"{commit}/{CLAIMING_LINES}"


def test_only_the_line_with_a_job_variable_is_named(sample):
    """Its name has the form of a generated one."""
    lines = read_inventory(sample, "a").lines
    assert [(line.claims_runs, line.is_named) for line in lines] == [
        (True, False),
        (True, False),
        (True, True),
    ]
    assert lines[-1].job == NAMED_JOB


def test_disabled_line_matches_its_disable_and_the_released_inventory(sample):
    """With another fingerprint, an edit during an upgrade would enable the job."""
    inventory = read_inventory(sample, "a")
    job = inventory.lines[1].job
    line = read_table(sample, DISABLED_LINE_SCHEMA)[f"{job}:default"]
    assert line.since_ms == read_table(sample, DISABLE_SCHEMA)[f"{job}:default"].since_ms
    assert line.fingerprint == line_fingerprints(inventory)[job, "default"][0]


def test_runs_of_a_claiming_line_are_ended_or_missed(sample):
    """Cron was stopped after the first run."""
    job = read_inventory(sample, "a").lines[0].job
    states = [run.shown_state for run in read_table(sample, HISTORY_SCHEMA)[f"{job}:default"].runs]
    assert (states[0], states[-1]) == ("missed", "ended")


def test_forgotten_node_has_its_time_and_is_no_candidate(sample):
    """It was forgotten after its agent had stopped."""
    ((node, forgotten_ms),) = read_table(sample, FORGOTTEN_NODES_SCHEMA).items()
    now_ms = next(iter(read_json(sample, "api.json").values()))["now_ms"]
    assert node == "b"
    assert read_node_entry(sample, "a").started_ms < forgotten_ms <= now_ms
    assert read_table(sample, KNOWN_CANDIDATES_SCHEMA) == {RECORD_KEY: {"default": {"a": 1}}}


def test_origin_keeps_the_source_and_the_former_cluster_of_a_moved_copy(sample):
    """Node b has started on the state of a, and was then moved to another cluster on the same servers."""
    stored = [read_json(sample, f"{directory}/origin.json") for directory in ("state", "copy")]
    a, b = origins = msgspec.convert(stored, list[Origin])
    assert_same_json(json.loads(encode_json(origins)), stored)
    assert (a.node, a.source, a.former_cluster, a.cluster.lease_ms) == ("a", "", None, 10_000)
    assert (b.node, b.source, b.former_cluster) == ("b", "a", a.cluster)
    assert (b.cluster.name, b.cluster.servers) == (OTHER_CLUSTER, a.cluster.servers)


def test_hosted_server_of_a_node_entry_is_found_by_its_address(commit):
    """The entry has only a digest of the address."""
    entry = read_node_entry(f"{commit}/{INSTALLATION}", "machine")
    names = {"10.0.0.11:6380/0": "own", "10.0.1.11:6380/0": "other"}
    assert find_server_nodes([entry], names) == {"own": "machine"}
