"""When was a run called, and which of them does an agent remember?"""

import random
from dataclasses import replace

import pytest

from leader.protocol import run_cache
from leader.protocol.events import NS_PER_MS
from leader.protocol.run_cache import MAX_CACHED_RUNS, RunCache
from leader.protocol.runs import MAX_JOBS, MAX_STORED_RUNS, RunRecord, RunState

HOUR_MS = 3_600_000


def run(
    nonce: str = "x", state: RunState = RunState.RUNNING, *, age_ms: int = 0, job: str = "j"
) -> RunRecord:
    """A run in few words."""
    return RunRecord(job, nonce, state, "a", "default", 7, 0, age_ms)


def dated_ms(memory: RunCache, nonce: str = "x") -> int:
    """When that run was called, milliseconds of this host's clock."""
    known = memory.find(run(nonce))
    assert known is not None
    return known.since // NS_PER_MS


def test_a_start_is_dated_by_the_first_word_of_each_instance() -> None:
    """An instance whose clock is set later says something else of its age, and is not heard."""
    memory = RunCache()
    for name in "123":
        memory.on_reply(name, [run(age_ms=10)], 100 * NS_PER_MS)
    for name in "12":
        memory.on_reply(name, [run(age_ms=HOUR_MS)], 200 * NS_PER_MS)
    assert dated_ms(memory) == 90


def test_one_clock_of_three_dates_nothing() -> None:
    """The start is older than the agent, which goes by the middle of what the instances say."""
    memory = RunCache()
    for name, age_ms in (("1", 0), ("2", HOUR_MS), ("3", HOUR_MS + 5)):
        memory.on_reply(name, [run(age_ms=age_ms)], 2 * HOUR_MS * NS_PER_MS)
    assert dated_ms(memory) == HOUR_MS


def test_an_answer_outweighs_a_notice() -> None:
    """A notice may have been long under way."""
    memory = RunCache()
    memory.on_published(run(), 90 * NS_PER_MS)
    assert dated_ms(memory) == 90
    memory.on_reply("1", [run(age_ms=80)], 100 * NS_PER_MS)
    memory.on_published(run(), 120 * NS_PER_MS)
    assert dated_ms(memory) == 20


def test_nothing_was_called_after_the_first_notice_of_it() -> None:
    """The only instance has its clock set back before anybody asks it."""
    memory = RunCache()
    memory.on_published(run(), 90 * NS_PER_MS)
    memory.on_reply("1", [run(age_ms=-40_000)], 50_000 * NS_PER_MS)
    assert dated_ms(memory) == 90


def test_a_node_knows_when_it_called_itself() -> None:
    """Whatever instances say of that."""
    memory = RunCache()
    memory.on_reply("1", [run(age_ms=HOUR_MS)], 2 * HOUR_MS * NS_PER_MS)
    memory.add_own(run(), 5 * NS_PER_MS)
    memory.on_reply("2", [run(age_ms=HOUR_MS)], 3 * HOUR_MS * NS_PER_MS)
    assert dated_ms(memory) == 5


def test_a_later_state_of_a_run_stays() -> None:
    """Whichever instance is asked last."""
    memory = RunCache()
    for state in (RunState.RUNNING, RunState.FAILED, RunState.RUNNING, RunState.INTERRUPTED):
        memory.on_reply("1", [run(state=state)], 0)
    assert [known.run.state for known in memory.all()] == [RunState.FAILED]


def called(
    tick_ms: int, nonce: str, node: str = "a", job: str = "j", state: RunState = RunState.DONE
) -> RunRecord:
    """A run that was called then, by the clock of its node; the instance's has been set."""
    return replace(run(nonce, state, age_ms=tick_ms, job=job), tick_ms=tick_ms, node=node)


def test_a_node_writes_its_starts_of_the_newest_tick_again() -> None:
    """What is older, was missed, or ran elsewhere, is nothing to it; a claim that gave way hides none."""
    memory = RunCache()
    runs = [called(HOUR_MS, "new"), called(HOUR_MS + 200, "gave-way", "b", state=RunState.TAKEN)]
    runs += [called(0, "old"), called(2 * HOUR_MS, "missed", state=RunState.MISSED)]
    runs += [called(HOUR_MS, "theirs", "b", "k"), called(0, "mine", "a", "k")]
    memory.on_reply("1", runs, 0)
    assert [known.run.nonce for known in memory.runs_to_rewrite("a", ())] == ["new"]
    assert [known.run.nonce for known in memory.runs_to_rewrite("b", ())] == ["gave-way", "theirs"]


def test_a_node_writes_the_end_of_a_run_where_it_is_held_to_go_on() -> None:
    """An instance went back to older data; a claim that this agent never started is not written anywhere."""
    memory = RunCache()
    memory.on_reply("1", [called(HOUR_MS, "claim", state=RunState.RUNNING), called(0, "old")], 0)
    assert memory.runs_to_rewrite("a", ()) == []
    older = called(0, "old", state=RunState.RUNNING)
    assert [known.run.state for known in memory.runs_to_rewrite("a", [older])] == [RunState.DONE]


@pytest.mark.parametrize("later_state", [RunState.DONE, RunState.MISSED])
def test_a_run_that_later_runs_displaced_is_not_written_again(later_state: RunState) -> None:
    """The server would drop it at once, and the agent would repeat the write at every refresh."""
    memory = RunCache()
    runs = [
        replace(run(str(n), later_state if n else RunState.DONE), tick_ms=n * 1000)
        for n in range(MAX_STORED_RUNS + 1)
    ]
    for record in runs:
        memory.add_own(record, record.tick_ms * NS_PER_MS)
    assert memory.runs_to_rewrite("a", runs[1:]) == []
    assert runs[0] in [known.run for known in memory.runs_to_rewrite("a", runs[2:])]


@pytest.mark.parametrize(("own_tick_ms", "own_since_ms"), [(1000, 3000), (3000, 1000)])
def test_one_wrong_clock_does_not_prevent_a_rewrite(own_tick_ms: int, own_since_ms: int) -> None:
    """The stored runs look later by either the callers' clocks or the servers' clocks."""
    memory = RunCache()
    stored = [replace(run(str(n), RunState.DONE), tick_ms=2000) for n in range(MAX_STORED_RUNS)]
    memory.on_reply("1", stored, 2000 * NS_PER_MS)
    memory.add_own(replace(run("own", RunState.DONE), tick_ms=own_tick_ms), own_since_ms * NS_PER_MS)
    assert [known.run.nonce for known in memory.runs_to_rewrite("a", stored)] == ["own"]


def test_a_missed_tick_that_no_instance_keeps_any_more_is_forgotten() -> None:
    """It was started in the end."""
    memory = RunCache()
    memory.on_reply("1", [run("m", RunState.MISSED), run("n", RunState.MISSED), run("x")], 0)
    memory.forget_missed((), "another job")
    memory.forget_missed({"n"}, "j")
    assert {known.run.nonce for known in memory.all()} == {"n", "x"}


def test_a_run_was_called_before_this_agent_heard_of_it() -> None:
    """An instance whose clock was set back says that it is yet to come; else it would go on until then."""
    memory = RunCache()
    memory.on_reply("1", [run("x", RunState.RUNNING, age_ms=-HOUR_MS)], 5)
    assert [known.since for known in memory.all()] == [5]
    assert memory.orphaned_runs("a", (), 5) == []
    assert [known.run.nonce for known in memory.orphaned_runs("a", (), 6)] == ["x"]
    assert memory.orphaned_runs("a", {"x"}, 6) == memory.orphaned_runs("b", (), 6) == []


def test_the_memory_is_bounded() -> None:
    """The run, and the job, that was called longest ago is forgotten."""
    memory = RunCache()
    memory.on_reply("1", [run(str(n), age_ms=n) for n in range(MAX_CACHED_RUNS + 5)], 0)
    assert {known.run.nonce for known in memory.all()} == {str(n) for n in range(MAX_CACHED_RUNS)}
    memory.on_reply("1", [run("x", age_ms=100 + n, job=f"j{n}") for n in range(MAX_JOBS + 5)], 0)
    assert len(memory.jobs()) == MAX_JOBS
    assert memory.runs_of("j", "default")


def test_a_job_whose_only_tick_was_forgotten_is_forgotten_too() -> None:
    """It stands in nobody's way when another job needs room."""
    memory = RunCache()
    memory.on_reply("1", [run("m", RunState.MISSED, job="once-missed")], 0)
    memory.forget_missed(())
    assert memory.jobs() == []


def test_a_job_is_found_running_again_after_an_idle_time():
    """The index of active jobs drops a job when its run ends, but not when another node is asked for."""
    cache = RunCache()
    for nonce in ("first", "second"):
        record = RunRecord("job", nonce, RunState.RUNNING, "a", "default", 1, 0)
        cache.on_published(record, 0)
        assert cache.running("b") == []
        assert [known.run for known in cache.running("a")] == [record]
        cache.on_published(RunRecord("job", nonce, RunState.DONE, "a", "default", 1, 0), 0)
        assert cache.running("a") == []


def test_missed_runs_and_starts_do_not_displace_each_other():
    """A job's missed run must show up in the status however often it has run before."""
    cache = RunCache()
    for state in (RunState.DONE, RunState.MISSED):
        cache.on_reply("1", [run(f"{state}-{n}", state, age_ms=n) for n in range(2 * MAX_CACHED_RUNS)], 0)
    expected = {f"done-{n}" for n in range(MAX_CACHED_RUNS)} | {f"missed-{n}" for n in range(MAX_STORED_RUNS)}
    assert {known.run.nonce for known in cache.all()} == expected


@pytest.mark.parametrize("seed", range(3))
def test_compression_changes_no_result(seed, monkeypatch):
    """Two caches get the same random operations, and one compresses after each."""
    monkeypatch.setattr(run_cache, "UNCOMPRESSED_JOBS", 1)
    monkeypatch.setattr(run_cache, "MAX_JOBS", 4)
    rng, plain, compressing, compressed = random.Random(seed), RunCache(), RunCache(), 0
    for now in range(0, 600 * NS_PER_MS, NS_PER_MS):
        (job,) = rng.choices("jklmn", (30, 30, 30, 1, 1))
        (state,) = rng.choices(list(RunState), [1 if each is RunState.RUNNING else 9 for each in RunState])
        record = RunRecord(
            job, str(rng.randrange(30)), state, rng.choice("ab"), "e", *rng.sample(range(9), 5)
        )
        operations = [
            ("on_reply", rng.choice("123"), [record], now),
            ("on_published", record, now),
            ("add_own", record, now),
            ("forget_missed", (), job),
            ("runs_to_rewrite", "a", [record], job),
            ("find", record),
            ("runs_of", job, "e"),
        ]
        method, *arguments = rng.choice(operations)
        assert getattr(compressing, method)(*arguments) == getattr(plain, method)(*arguments)
        compressing.compress_idle(())
        compressed += len(compressing._compressed)
        assert list(compressing.all()) == list(plain.all())
        assert (compressing.running("a"), compressing.revisions()) == (plain.running("a"), plain.revisions())
    assert compressed > 100
