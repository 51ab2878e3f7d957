"""The short names are computed again only if they may have changed."""

from types import SimpleNamespace

from leader.jobs.history.name_cache import JobNameCache
from leader.jobs.history.removed_jobs import NAMED, REMOVAL_SCHEMA, RemovedJobs
from leader.jobs.inventory.wire import decode_inventory, encode_inventory
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from leader.model.node_cron import NodeCronSnapshot
from leader.records.table import ReplicatedRecordTable

DUMP, CHOSEN = "dump-aaaaaaaaaa", "db-statistics"
LINE = GuardedCrontabLine(DUMP, file="/etc/cron.d/app", number=3)


def make_cache(inventory: CrontabInventory):
    """Return a cache, and the nodes, histories and removals that it reads."""
    nodes, histories = {"a": NodeCronSnapshot("a", inventory=inventory)}, {}
    removals = ReplicatedRecordTable(REMOVAL_SCHEMA)
    cluster, history = SimpleNamespace(inventories=lambda: nodes), SimpleNamespace(jobs=histories.keys)
    return JobNameCache(cluster, history, RemovedJobs(removals)), nodes, histories, removals


def test_first_run_of_a_scheduled_job_reuses_the_names():
    """Thousands of them can start in one minute. A job from outside cron may take a name."""
    cache, _, histories, _ = make_cache(CrontabInventory((LINE,)))
    names = cache.current()
    histories[DUMP, "default"] = None
    assert cache.current() is names
    histories["dump", "default"] = None
    assert cache.current().shown(DUMP) == "dump-aaaa"


def test_job_without_line_gets_its_short_name_once_its_removal_is_recorded():
    """Until then, nothing shows that the name was generated."""
    cache, nodes, histories, removals = make_cache(CrontabInventory((LINE,)))
    histories.update(dict.fromkeys([(DUMP, "default"), (CHOSEN, "default")]))
    assert cache.current().short_names == {DUMP: "dump"}
    nodes["a"] = NodeCronSnapshot("a", inventory=CrontabInventory())
    assert cache.current().short_names == {}
    removals.put(f"{DUMP}:default", value=True)
    removals.put(f"{CHOSEN}:default", NAMED)
    assert cache.current().short_names == {DUMP: "dump"}


def test_chosen_name_of_another_nodes_line_stays_whole():
    """The encoded inventory marks it, whichever list has the line."""
    for key in ("lines", "refused_lines", "ignored_lines", "unguarded_lines"):
        lists = {"lines": (LINE,), "unguarded_lines": (LINE,)}
        lists[key] = (*lists.get(key, ()), GuardedCrontabLine(CHOSEN, is_named=True))
        cache, *_ = make_cache(decode_inventory(encode_inventory(CrontabInventory(**lists))))
        assert cache.current().short_names == {DUMP: "dump"}
