"""The run cache: the estimated call time of runs, rewrites and eviction."""

from dataclasses import replace

import pytest

from leader.base.capacity import MAX_JOBS
from leader.base.durations import MILLISECOND_NS
from leader.jobs.claims import run_cache
from leader.jobs.claims.run_cache import MAX_CACHED_RUNS, RunCache
from leader.jobs.claims.runs import ClaimTableLimit
from leader.model.runs import MAX_STORED_RUNS, RunRecord, RunState

HOUR_MS = 3_600_000


def run(
    nonce: str = "x", state: RunState = RunState.RUNNING, *, age_ms: int = 0, job: str = "j"
) -> RunRecord:
    """Build a run with default values."""
    return RunRecord(job, nonce, state, "a", "default", 7, 0, age_ms)


def call_time_ms(cache: RunCache, nonce: str = "x") -> int:
    """Return the run's call time in milliseconds on this host's clock."""
    known = cache.find(run(nonce))
    assert known is not None
    return known.since // MILLISECOND_NS


@pytest.fixture
def cache():
    """Return an empty cache."""
    return RunCache()


def test_run_call_time_comes_from_each_servers_first_reply(cache):
    """If a server's clock is changed afterwards, the different age that it reports is ignored."""
    for name in "123":
        cache.on_reply(name, [run(age_ms=10)], 100 * MILLISECOND_NS)
    for name in "12":
        cache.on_reply(name, [run(age_ms=HOUR_MS)], 200 * MILLISECOND_NS)
    assert call_time_ms(cache) == 90


def test_run_call_time_uses_median_of_server_reports(cache):
    """The run predates the agent, and one wrong clock out of three does not change its time."""
    for name, age_ms in (("1", 0), ("2", HOUR_MS), ("3", HOUR_MS + 5)):
        cache.on_reply(name, [run(age_ms=age_ms)], 2 * HOUR_MS * MILLISECOND_NS)
    assert call_time_ms(cache) == HOUR_MS


def test_run_call_time_prefers_reply_to_notification(cache):
    """A notification may have been delayed."""
    cache.on_published(run(), 90 * MILLISECOND_NS)
    assert call_time_ms(cache) == 90
    cache.on_reply("1", [run(age_ms=80)], 100 * MILLISECOND_NS)
    cache.on_published(run(), 120 * MILLISECOND_NS)
    assert call_time_ms(cache) == 20


def test_run_call_time_is_never_after_its_first_notification(cache):
    """The only server's clock is set back before the first request."""
    cache.on_published(run(), 90 * MILLISECOND_NS)
    cache.on_reply("1", [run(age_ms=-40_000)], 50_000 * MILLISECOND_NS)
    assert call_time_ms(cache) == 90


def test_own_run_call_time_ignores_server_reports(cache):
    """A node knows the time of its own call."""
    cache.on_reply("1", [run(age_ms=HOUR_MS)], 2 * HOUR_MS * MILLISECOND_NS)
    cache.add_own(run(), 5 * MILLISECOND_NS)
    cache.on_reply("2", [run(age_ms=HOUR_MS)], 3 * HOUR_MS * MILLISECOND_NS)
    assert call_time_ms(cache) == 5


def test_cached_run_state_never_regresses(cache):
    """The order in which servers reply does not matter."""
    for state in (RunState.RUNNING, RunState.FAILED, RunState.RUNNING, RunState.INTERRUPTED):
        cache.on_reply("1", [run(state=state)], 0)
    assert [known.run.state for known in cache.all()] == [RunState.FAILED]


def run_called_at(
    tick_ms: int, nonce: str, node: str = "a", job: str = "j", state: RunState = RunState.DONE
) -> RunRecord:
    """Build a run that was called at `tick_ms` by its node's clock. The server's clock was changed."""
    return replace(run(nonce, state, age_ms=tick_ms, job=job), tick_ms=tick_ms, node=node)


def test_node_rewrites_only_its_own_starts_of_newest_tick(cache):
    """Older, missed and other nodes' runs are not rewritten. A claim that lost its tick hides no start."""
    runs = [
        run_called_at(HOUR_MS, "new"),
        run_called_at(HOUR_MS + 200, "gave-way", "b", state=RunState.TAKEN),
    ]
    runs += [run_called_at(0, "old"), run_called_at(2 * HOUR_MS, "missed", state=RunState.MISSED)]
    runs += [run_called_at(HOUR_MS, "theirs", "b", "k"), run_called_at(0, "mine", "a", "k")]
    cache.on_reply("1", runs, 0)
    assert [known.run.nonce for known in cache.runs_to_rewrite("a", ())] == ["new"]
    assert [known.run.nonce for known in cache.runs_to_rewrite("b", ())] == ["gave-way", "theirs"]


def test_node_rewrites_run_end_if_server_still_shows_it_running(cache):
    """The server rolled back to older data. A claim that this agent never started is not written anywhere."""
    cache.on_reply("1", [run_called_at(HOUR_MS, "claim", state=RunState.RUNNING), run_called_at(0, "old")], 0)
    assert cache.runs_to_rewrite("a", ()) == []
    older = run_called_at(0, "old", state=RunState.RUNNING)
    assert [known.run.state for known in cache.runs_to_rewrite("a", [older])] == [RunState.DONE]


@pytest.mark.parametrize("later_state", [RunState.DONE, RunState.MISSED])
def test_run_evicted_by_later_runs_is_not_rewritten(cache, later_state):
    """The server would drop it at once, and the agent would repeat the write at every refresh."""
    runs = [
        replace(run(str(n), later_state if n else RunState.DONE), tick_ms=n * 1000)
        for n in range(MAX_STORED_RUNS + 1)
    ]
    for record in runs:
        cache.add_own(record, record.tick_ms * MILLISECOND_NS)
    assert cache.runs_to_rewrite("a", runs[1:]) == []
    assert runs[0] in [known.run for known in cache.runs_to_rewrite("a", runs[2:])]


@pytest.mark.parametrize(
    ("own_tick_ms", "own_since_ms"), [(1000, 3000), (3000, 1000), (1000, 2000), (2000, 1000)]
)
def test_one_wrong_clock_does_not_prevent_run_rewrite(cache, own_tick_ms, own_since_ms):
    """The stored runs look later by either the callers' clocks or the servers' clocks."""
    stored = [replace(run(str(n), RunState.DONE), tick_ms=2000) for n in range(MAX_STORED_RUNS)]
    cache.on_reply("1", stored, 2000 * MILLISECOND_NS)
    cache.add_own(replace(run("own", RunState.DONE), tick_ms=own_tick_ms), own_since_ms * MILLISECOND_NS)
    assert [known.run.nonce for known in cache.runs_to_rewrite("a", stored)] == ["own"]


def test_missed_run_is_dropped_when_no_server_stores_it(cache):
    """The tick was started after all."""
    cache.on_reply("1", [run("m", RunState.MISSED), run("n", RunState.MISSED), run("x")], 0)
    cache.forget_missed((), "another job")
    cache.forget_missed({"n"}, "j")
    assert {known.run.nonce for known in cache.all()} == {"n", "x"}


def test_run_call_time_is_never_after_its_first_reply(cache):
    """A server whose clock was set back dates the run in the future, and it would seem to run until then."""
    cache.on_reply("1", [run("x", RunState.RUNNING, age_ms=-HOUR_MS)], 5)
    assert [known.since for known in cache.all()] == [5]
    assert cache.orphaned_runs("a", (), 5) == []
    assert [known.run.nonce for known in cache.orphaned_runs("a", (), 6)] == ["x"]
    assert cache.orphaned_runs("a", {"x"}, 6) == cache.orphaned_runs("b", (), 6) == []


def test_run_cache_size_is_bounded(cache):
    """The runs and the jobs with the oldest calls are evicted."""
    cache.on_reply("1", [run(str(n), age_ms=n) for n in range(MAX_CACHED_RUNS + 5)], 0)
    assert {known.run.nonce for known in cache.all()} == {str(n) for n in range(MAX_CACHED_RUNS)}
    cache.on_reply("1", [run("x", age_ms=100 + n, job=f"j{n}") for n in range(MAX_JOBS + 5)], 0)
    assert len(cache.jobs()) == MAX_JOBS
    assert cache.runs_of("j", "default")


def test_job_is_dropped_with_its_last_cached_run(cache):
    """It then takes no space that another job needs."""
    cache.on_reply("1", [run("m", RunState.MISSED, job="once-missed")], 0)
    cache.forget_missed(())
    assert cache.jobs() == []


def test_job_is_found_running_again_after_an_idle_time(cache):
    """The index of active jobs drops a job when its run ends, but not when another node is asked for."""
    for nonce in ("first", "second"):
        record = RunRecord("job", nonce, RunState.RUNNING, "a", "default", 1, 0)
        cache.on_published(record, 0)
        assert cache.running("b") == []
        assert [known.run for known in cache.running("a")] == [record]
        cache.on_published(RunRecord("job", nonce, RunState.DONE, "a", "default", 1, 0), 0)
        assert cache.running("a") == []


def test_missed_runs_and_starts_do_not_evict_each_other(cache):
    """A job's missed run must show up in the status however often it has run before."""
    for state in (RunState.DONE, RunState.MISSED):
        cache.on_reply("1", [run(f"{state}-{n}", state, age_ms=n) for n in range(2 * MAX_CACHED_RUNS)], 0)
    expected = {f"done-{n}" for n in range(MAX_CACHED_RUNS)} | {f"missed-{n}" for n in range(MAX_STORED_RUNS)}
    assert {known.run.nonce for known in cache.all()} == expected


def test_runs_of_a_job_are_listed_newest_first(cache):
    """Jobs are sorted by name."""
    cache.on_reply("1", [run("old", age_ms=9), run("new", age_ms=1), run("y", job="a")], 0)
    assert [known.run.nonce for known in cache.runs_of("j", "default")] == ["new", "old"]
    assert cache.jobs() == [("a", "default"), ("j", "default")]


def test_run_is_confirmed_by_a_reply_or_by_its_own_node_but_not_by_a_notification(cache):
    """A notification may be stale."""
    cache.on_published(run("published", age_ms=3), 0)
    cache.on_reply("1", [run("read", age_ms=2)], 0)
    cache.add_own(run("own"), 0)
    assert [(known.since // MILLISECOND_NS, known.is_confirmed, known.is_own) for known in cache.all()] == [
        (-3, False, False),
        (-2, True, False),
        (0, True, True),
    ]


@pytest.mark.parametrize(
    ("update", "is_change"),
    [
        pytest.param(run(state=RunState.DONE, age_ms=5), False, id="only older"),
        pytest.param(run(state=RunState.RUNNING), False, id="earlier state"),
        pytest.param(run(state=RunState.FAILED), True, id="other result"),
        pytest.param(run("y"), True, id="new run"),
        pytest.param(run("y", job="other"), False, id="other job"),
    ],
)
def test_revision_of_a_job_changes_only_with_its_runs(cache, update, is_change):
    """A refresh fetches the jobs whose revision has changed."""
    cache.on_published(run(state=RunState.DONE), 0)
    before = cache.revisions()["j"]
    cache.on_published(update, 0)
    assert (cache.revisions()["j"] != before) is is_change


def test_revision_changes_when_a_cached_claim_turns_out_to_be_this_agents_run(cache):
    """Only from then on is it written again to a server that lacks it."""
    cache.on_published(run(), 0)
    before = cache.revisions()
    cache.add_own(run(), 0)
    assert cache.revisions() != before


def test_revision_of_a_name_follows_the_changes_in_all_its_elections(cache):
    """The servers have one digest for each name."""
    revisions = set()
    for nonce, election in enumerate(("default", "other", "default")):
        cache.on_published(replace(run(str(nonce)), election=election), 0)
        revisions.add(cache.revisions()["j"])
    assert len(revisions) == 3


def test_run_that_is_evicted_at_once_changes_no_revision(cache):
    """A lagging server would otherwise make every refresh fetch the job again."""
    cache.on_reply("1", [run(str(n)) for n in range(MAX_CACHED_RUNS)], 0)
    before = cache.revisions()
    cache.on_reply("2", [run("old", age_ms=HOUR_MS)], 0)
    assert (cache.find(run("old")), cache.revisions()) == (None, before)


def test_miss_that_becomes_a_start_evicts_the_oldest_start(cache):
    """The limit holds for updates too."""
    cache.on_reply("1", [run(str(n), age_ms=n + 1) for n in range(MAX_CACHED_RUNS)], 0)
    cache.on_reply("1", [run(state=RunState.MISSED), run()], 0)
    assert {known.run.nonce for known in cache.all()} == {"x", *map(str, range(MAX_CACHED_RUNS - 1))}


def test_job_with_the_oldest_last_call_is_evicted_completely(cache, monkeypatch):
    """That may be the very job that is being added."""
    monkeypatch.setattr(run_cache, "CLAIM_TABLE_LIMIT", ClaimTableLimit(max_jobs=2, kept_jobs=2))
    cache.on_reply("1", [run("long ago", age_ms=90), run("recent", age_ms=1), run("y", job="k", age_ms=5)], 0)
    cache.on_reply("1", [run("z", job="l", age_ms=2)], 0)
    cache.add_own(run("own", job="m"), -HOUR_MS * MILLISECOND_NS)
    assert (cache.jobs(), set(cache.revisions())) == ([("j", "default"), ("l", "default")], {"j", "l"})
    assert {known.run.job for known in cache.running("a")} == {"j", "l"}
    assert cache.runs_to_rewrite("a", (), "k") == []
    cache.on_published(run("newest", job="n"), 0)
    assert cache.jobs() == [("j", "default"), ("n", "default")]


def test_dropped_job_leaves_the_same_name_in_another_election_alone(cache):
    """Each election has its own job of that name."""
    other = replace(run("y", RunState.DONE), election="other")
    cache.on_reply("1", [run(state=RunState.MISSED), other, run("z", RunState.DONE, job="k")], 0)
    cache.forget_missed((), "j")
    assert [known.run for known in cache.runs_to_rewrite("a", (), "j")] == [other]


def test_only_unfinished_runs_of_an_active_job_count_as_running(cache):
    """The job has an earlier result, and gets a later one."""
    cache.on_reply("1", [run("before", RunState.DONE), run(), run("after", RunState.DONE)], 0)
    assert [known.run.nonce for known in cache.running("a")] == ["x"]


@pytest.mark.parametrize(("earlier_ms", "rewritten"), [(44_999, ["old", "new"]), (45_000, ["new"])])
def test_starts_within_the_default_gap_of_the_newest_are_rewritten(cache, earlier_ms, rewritten):
    """They are attempts of the same tick. Runs that the server has are not written again."""
    runs = [run_called_at(HOUR_MS - earlier_ms, "old"), run_called_at(HOUR_MS, "new")]
    cache.on_reply("1", runs, 0)
    assert [known.run.nonce for known in cache.runs_to_rewrite("a", (), "j")] == rewritten
    assert cache.runs_to_rewrite("a", runs) == []
