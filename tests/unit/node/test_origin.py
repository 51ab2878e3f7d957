"""Which changes make a node a moved one or a copy, and which nodes it then stands aside for."""

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.codec import decode_json, encode_json
from leader.base.durations import SECOND_NS
from leader.config.load import from_document
from leader.election.rules.calls import RawNodeRegistryEntry
from leader.membership.entry import encode
from leader.model.former_runs import FormerRuns
from leader.model.runs import RunRecord, RunState
from leader.node import former_cluster, origin_monitor
from leader.node.former_cluster import RivalTracker, former_server
from leader.node.origin import FILE, Origin, update_origin
from tests.unit.agent.offline_agent import offline_agent
from tests.unit.membership.entry_example import ENTRY

URLS = ["redis://:secret@r1", "redis://:secret@r2", "redis://:secret@r3"]
OTHER_URLS = ["redis://r4", "redis://r5", "redis://r6"]
WALL_MS = 1_800_000_000_000


def config(node="a", cluster="prod", **quorum):
    """Return a node's configuration."""
    document = {"cluster": cluster, "quorum": {"instances": URLS, "lease": "9s", **quorum}}
    return from_document(document, "leader.toml", node=node)


SAVED = update_origin(None, config())


def run_at(tick_ms: int, **changes) -> RunRecord:
    """Return a finished run of `pay` in the former cluster."""
    return replace(RunRecord("pay", "run", RunState.DONE, "b", "default", 1, tick_ms), **changes)


async def read_former_runs(monkeypatch, replies, minute_ms: int) -> FormerRuns:
    """Read a minute from three former servers, of which some reply with these runs."""

    async def request_all(_config, _request):
        return dict(enumerate(replies))

    monkeypatch.setattr(former_cluster, "request_all", request_all)
    return await former_cluster.read_former_runs(SAVED.cluster, config(), minute_ms)


@pytest.mark.parametrize(
    ("changes", "has_moved", "source"),
    [
        ({}, False, ""),
        ({"lease": "20s"}, False, ""),
        ({"instances": ["redis://R3:6379/0", "rediss://r2", "redis://:new@r1"]}, False, ""),
        ({"instances": OTHER_URLS, "generation": 2, "previous": {"instances": URLS}}, False, ""),
        ({"cluster": "shop"}, True, ""),
        ({"instances": [f"{url}/5" for url in URLS]}, True, ""),
        ({"instances": OTHER_URLS}, True, ""),
        ({"instances": [URLS[0], *OTHER_URLS[1:]]}, True, ""),
        ({"node": "b"}, False, "a"),
        ({"node": "b", "instances": OTHER_URLS}, False, "a"),
        ({"node": "b", "cluster": "shop"}, False, ""),
    ],
)
def test_change_makes_a_moved_node_a_copy_or_neither(changes, has_moved, source):
    """The result survives the file and a restart."""
    origin = update_origin(SAVED, config(**changes))
    assert (origin.former_cluster, origin.source) == (SAVED.cluster if has_moved else None, source)
    assert update_origin(decode_json(encode_json(origin), Origin), config(**changes)) == origin


def test_file_has_no_password_and_may_gain_keys():
    """Every user can read the state directory."""
    text = encode_json(SAVED)
    assert "secret" not in text
    assert decode_json(json.dumps(json.loads(text) | {"later": 1}), Origin) == SAVED


def test_file_keeps_its_keys():
    """Later releases must read it."""
    cluster = '{"name": "%s", "urls": ["redis://r1:6379/0"], "lease_ms": 9000}'
    text = (
        f'{{"node": "b", "cluster": {cluster % "shop"}, "former_cluster": {cluster % "prod"}, "source": "a"}}'
    )
    assert json.loads(encode_json(decode_json(text, Origin))) == json.loads(text)


def test_former_server_gets_the_login_only_while_it_is_listed():
    """Another host or port may have a new owner."""
    servers = [former_server(url, config()) for url in ("redis://r1/5", "redis://r1:7000", "rediss://old")]
    assert [(server.url, server.password) for server in servers] == [
        ("redis://r1:6379/5", "secret"),
        ("redis://r1:7000/0", ""),
        ("rediss://old:6379/0", ""),
    ]


class FormerCluster:
    """The readings of node m, which has moved from `SAVED` to the cluster shop."""

    def __init__(self, monkeypatch):
        self.origin = update_origin(SAVED, config(cluster="shop"))
        self.tracker = RivalTracker("m", self.origin.cluster, SAVED.cluster)
        self._now_s = 0
        monkeypatch.setattr(clock, "wall_ms", lambda: WALL_MS + self._now_s * 1000)

    def read(self, now_s, node="b", age_s=0, *, has_left=False, peers=(), **fields):
        entry = replace(ENTRY, **{"contends": True, "priorities": {"default": 1}, "roles": {}, **fields})
        self._now_s = now_s
        registration = RawNodeRegistryEntry(node, age_s * 1000, "" if has_left else encode(entry))
        self.tracker.update({"r1": (registration,)}, {"m", *peers}, (100 + now_s) * SECOND_NS)
        return self.tracker.rivals

    @property
    def active_until_s(self):
        return (self.tracker.active_until_ms - WALL_MS) / 1000


@pytest.fixture
def former(monkeypatch):
    """Provide a tracker that has read nothing yet."""
    return FormerCluster(monkeypatch)


@pytest.mark.parametrize(
    ("reading", "is_rival"),
    [
        ({}, True),
        ({"age_s": 8}, True),
        ({"age_s": 9}, False),
        ({"has_left": True}, False),
        ({"peers": "b"}, False),
        ({"contends": False}, False),
        ({"contends": False, "roles": {"default": "holder"}}, True),
        ({"sees_majority": False}, False),
        ({"priorities": {"default": 0}}, False),
    ],
)
def test_rival_is_a_live_node_that_can_lead_and_has_not_moved(former, reading, is_rival):
    """A leader that cannot save a term does not contend, but still runs the jobs."""
    assert former.read(0, **reading) == ({"b"} if is_rival else set())


def test_rival_counts_for_a_lease_after_it_deregisters_or_its_servers_stop_answering(former):
    """It has started no run since it deregistered."""
    former.read(0)
    former.tracker.update({}, {"m"}, 104 * SECOND_NS)
    assert former.tracker.rivals == {"b"}
    assert former.read(8, age_s=3, has_left=True) == {"b"}
    assert former.read(14, age_s=9, has_left=True) == set()
    assert former.active_until_s == 5


def test_crashed_rival_may_have_started_runs_for_a_heartbeat_after_its_last_one(former):
    """Later readings, in which it is no rival, add nothing."""
    former.read(0)
    assert former.active_until_s == 0
    former.read(10, age_s=10)
    former.read(20, contends=False)
    assert former.active_until_s == 3


@pytest.mark.parametrize(("has_left", "expected_s"), [(True, -2), (False, -WALL_MS / 1000)])
def test_first_reading_dates_the_departures_but_not_the_live_peers(former, has_left, expected_s):
    """A peer is alive in both registries if only a URL has changed."""
    former.read(0, age_s=2, has_left=has_left, peers="b")
    assert former.active_until_s == expected_s


@pytest.mark.parametrize(("other", "stays"), [("z", True), ("b", False)])
def test_of_two_nodes_that_left_each_others_cluster_the_lower_name_keeps_leading(former, other, stays):
    """But a node that does not lead yet stands aside for either."""
    mutual = {"node": other, "former_cluster": former.origin.cluster.fingerprint}
    assert former.read(0, **mutual) == {other}
    assert former.read(4, **mutual, contends=False) == set()
    assert former.read(8, **mutual) == (set() if stays else {other})
    assert former.read(12, node=other, former_cluster="elsewhere") == {other}


@pytest.mark.parametrize(
    ("active_until_s", "call_s", "is_left"),
    [(-0.1, 1, False), (0, 1, True), (0, 5, True), (10, 30, False), (25, 30, True)],
)
async def test_call_is_left_to_the_former_cluster_if_that_was_active_when_it_was_due(
    tmp_path, active_until_s, call_s, is_left
):
    """Cron's calls differ by a second or two between nodes. A timer may also call later in the minute."""
    (tmp_path / FILE).write_text(encode_json(SAVED))
    with offline_agent(tmp_path) as agent:
        agent._origin.former_active_until_ms = WALL_MS + int(active_until_s * 1000)
        assert agent.cluster.was_left_to_former_cluster(WALL_MS + call_s * 1000) is is_left


@pytest.mark.parametrize(
    ("last_calls_ms", "is_proven"),
    [
        ((999, 999, 999), True),
        ((999, 1), True),
        ((999, 999, 0), True),
        ((999, 999, 1000), False),
        ((999, 0, 0), False),
        ((999,), False),
        ((), False),
    ],
)
async def test_only_a_majority_with_older_runs_proves_that_the_former_cluster_started_none(
    monkeypatch, last_calls_ms, is_proven
):
    """A server that does not answer is left out, and 0 stands for one without runs."""
    replies = [[run_at(tick_ms)] if tick_ms else [] for tick_ms in last_calls_ms]
    runs = await read_former_runs(monkeypatch, replies, 1000)
    assert runs.may_have_started_any is not is_proven


@pytest.mark.parametrize(
    ("run", "servers", "call_ms", "is_lost"),
    [
        pytest.param(run_at(1), 2, 0, True, id="earlier run"),
        pytest.param(run_at(1), 2, 59_999, True, id="end of the minute"),
        pytest.param(run_at(WALL_MS, job="other"), 2, 0, True, id="run of another job"),
        pytest.param(run_at(WALL_MS - 5001), 2, 0, True, id="run before the spread of calls"),
        pytest.param(run_at(WALL_MS - 5000), 2, 0, False, id="early call of the same run"),
        pytest.param(run_at(1, state=RunState.RUNNING), 2, 0, False, id="earlier run is active"),
        pytest.param(run_at(1, duration_ms=WALL_MS - 1), 2, 0, False, id="earlier run was active"),
        pytest.param(run_at(1), 1, 0, False, id="no majority"),
        pytest.param(run_at(1), 2, -1, False, id="earlier minute"),
        pytest.param(run_at(1), 2, 60_000, False, id="later minute"),
    ],
)
async def test_run_is_lost_only_if_a_former_majority_lacks_it(monkeypatch, run, servers, call_ms, is_lost):
    """An active run may have made the former cluster skip it."""
    runs = await read_former_runs(monkeypatch, [[run]] * servers, WALL_MS)
    assert runs.lacks(("pay", "default"), WALL_MS + call_ms) is is_lost


@pytest.mark.parametrize(
    ("old", "new", "has_lost_tls"),
    [
        (["rediss://r1"], ["redis://r1"], True),
        (["rediss://r1"], ["rediss://r1", "rediss://r2", "redis://r3"], True),
        (["redis://127.0.0.1"], ["redis://r1"], True),
        (["rediss://r1"], ["rediss://r2"], False),
        (["rediss://r1"], ["redis://127.0.0.1"], False),
        (["redis://r1"], ["redis://r2"], False),
    ],
)
async def test_first_server_without_tls_is_noticed_at_the_start(tmp_path, old, new, has_lost_tls):
    """Whoever stores output beside such a server has already accepted that."""
    (tmp_path / FILE).write_text(encode_json(update_origin(None, config(instances=old))))
    monitor = origin_monitor.OriginMonitor(config(instances=new), tmp_path, {}, None, None)
    assert monitor.has_lost_tls is has_lost_tls


@pytest.mark.parametrize(
    ("active_until_s", "facts", "is_minute_open"),
    [
        (0, {"proof"}, True),
        (5, {"proof"}, True),
        (5.001, {"proof"}, False),
        (1, set(), False),
        (1, {"rival"}, True),
        (1, {"rival", "leads", "proof"}, False),
    ],
    ids=lambda value: "+".join(sorted(value)) if isinstance(value, set) else None,
)
async def test_minute_stays_open_only_with_proof_or_while_this_node_cannot_lead(
    tmp_path, monkeypatch, active_until_s, facts, is_minute_open
):
    """A leader whose rival has just returned must give the minute up at once."""

    async def read_runs(_former, _config, minute_ms):
        return FormerRuns(minute_ms, may_have_started_any="proof" not in facts or minute_ms != WALL_MS)

    monkeypatch.setattr(origin_monitor, "read_former_runs", read_runs)
    (tmp_path / FILE).write_text(encode_json(SAVED))
    with offline_agent(tmp_path) as agent:
        monitor, until_ms = agent._origin, WALL_MS + round(active_until_s * 1000)
        monitor._electors = {"default": SimpleNamespace(tenure=object() if "leads" in facts else None)}
        tracker = SimpleNamespace(active_until_ms=until_ms, rivals={"b"} if "rival" in facts else set())
        expected_ms = WALL_MS - 1 if is_minute_open else until_ms
        assert await monitor._find_last_active_ms(SAVED.cluster, tracker) == expected_ms


@pytest.mark.parametrize(
    "damage", [{"urls": []}, {"urls": ["no url"]}, {"lease_ms": 0}, {"name": "a b"}], ids=str
)
def test_file_with_an_unusable_cluster_is_rejected(damage):
    """The node then counts as new, instead of failing at every start."""
    document = json.loads(encode_json(SAVED))
    document["cluster"] |= damage
    with pytest.raises(ValueError, match=r"\$\.cluster"):
        decode_json(json.dumps(document), Origin)
