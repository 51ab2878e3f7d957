"""The rows of RESULTS.md: their labels, and the recorded figures that each one shows."""

from dataclasses import dataclass
from typing import NamedTuple

from tests.benchmarks import stable


@dataclass(frozen=True, slots=True)
class PublishedRow:
    """A label, the slug of a step in the plan, a case that it records, and the names of the figures."""

    label: str
    step: str
    case: str
    figures: tuple[str, ...] = ("",)
    samples: str = ""
    """The sample size, if it is neither recorded nor the step's usual one."""
    remark: str = ""
    """What a reader must know to judge the result."""


class StepMethod(NamedTuple):
    """The lease of a step's agents, and its sample size unless a row records its own."""

    lease: str
    samples: str = ""


_IDLE = StepMethod("10 s", "3 processes, 60 s")
METHODS = {
    "failover-lease-2-s": StepMethod("2 s"),
    "failover-lease-10-s": StepMethod("10 s"),
    "failover-among-3": StepMethod("2 s"),
    "failover-among-20": StepMethod("2 s"),
    "recovery": StepMethod("2 s"),
    "service-restart": StepMethod("10 s"),
    "is-leader": StepMethod("10 s"),
    "footprint-3-instances": _IDLE,
    "footprint-7-instances": _IDLE,
    "footprint-100-elections": _IDLE,
    "footprint-500-lines": _IDLE,
    "footprint-full-history": _IDLE,
    "line-cost": StepMethod("10 s", "1 burst"),
    "job-cost": StepMethod("10 s", "9 rounds of 20"),
    "once": StepMethod("10 s", "100"),
    "package": StepMethod("10 s", "15 rounds of 7"),
    "ticks": StepMethod("5 s", "15 to 45 for each fault"),
    "container-cron": StepMethod("10 s", "2 bursts"),
    "container-log": StepMethod("10 s", "7"),
    "deadline": StepMethod("2 s", "50"),
    "faults": StepMethod("2 s", "20 s"),
    "load-cores-busy": StepMethod("1, 2, 5 and 10 s", "4 clusters each, 15 min"),
    "scale-100-and-300-nodes": StepMethod("10 s", "40 s"),
    "served": StepMethod("10 s", "60 s"),
    "output": StepMethod("5 s", "9"),
    "run-log": StepMethod("4 s", "1"),
    "screens": StepMethod("10 s", "120 s"),
    "job-controls": StepMethod("10 s", "200 starts"),
    "jobs": StepMethod("10 s", "21"),
    "commands": StepMethod("10 s"),
    "status": StepMethod("no election runs", "15"),
    "probes": StepMethod("10 s", "20,000"),
}


LATENCY, MEDIAN, RESOURCES = ("p50", "p99", "ratio"), ("p50", "ratio"), ("RSS", "CPU")
JOB_COST = ("CPU", "PSS", "ratio")
CRASH, HAND_OVER = "crash of the leader, lease {} s, 3 candidates", "planned hand-over, {} candidates"
RECOVERY, RESTART, PAUSE = (
    "a leader after {}, {} clients",
    "a restart of all servers",
    "a 2 s pause of all servers",
)
PACKAGE_SIZE = "size of the package"
PACKAGED_GUARDS = (
    "Packaged `is-leader` on the leader",
    "Packaged `is-leader` on a follower",
    "Packaged `leader-once`",
)
DAEMON_CRASH, SAME_NODE, OTHER_NODE = "crash of a daemon", "same node", "other node"
ONE_LOCK = "200 wait for one lock"
LOCK_ON_TWO_NODES = "200 wait for one lock, on two nodes"
MANY_LOCKS = "200 wait for 200 locks that another node frees together"
MANY_LOCKS_UNWEIGHTED = f"{MANY_LOCKS}, without a CPU weight"
ONE_PARENT = "200 wait for one parent on another node"
ON_LEADER, ON_FOLLOWER = "on the leader", "on a follower"
LINE_USERS = ("root", "www-data")
CALLERS = ("called directly", "from a script", "in `sh -c`")
OUTSIDE_CRON = "`is-leader` outside cron, {}, {}"
CLAIMING_CALL = "Time and peak memory of a claiming call as {}, against `leader-once`"
LINES_DUE_TOGETHER = "Missed or repeated, of 200 `is-leader` lines of {} due together, and the latest start"
REPEATED_RUNS = "Started twice under `leader-once` or `is-leader`, in all faults"
AVOIDABLE_MISSES = "Missed under either guard, where the design allows every run"
WORSE_FAULTS = "Faults in which `is-leader` misses more than `leader-once` beside it, beyond chance"
UNCLAIMED_STARTS = "Started by an `is-leader` line without a claim"
UNREPORTED_MISSES = "Missed under either guard, and not reported"

COMPARISONS = (
    PublishedRow("Failover after a crash, 2 s lease", "failover-lease-2-s", CRASH.format(2), LATENCY),
    PublishedRow("Failover after a crash, 10 s lease", "failover-lease-10-s", CRASH.format(10), LATENCY),
    PublishedRow("Planned hand-over, 3 nodes", "failover-among-3", HAND_OVER.format(3), LATENCY),
    PublishedRow(
        "Planned hand-over, 20 nodes",
        "failover-among-20",
        HAND_OVER.format(20),
        LATENCY,
        remark="the 20 agents share two cores, and each bystander needs 4 to 9 ms of CPU",
    ),
    *(
        PublishedRow(
            f"Time to a leader after {outage}, {clients} nodes",
            "recovery",
            RECOVERY.format(outage, clients),
            ("p50", "worst", "ratio"),
        )
        for outage in (RESTART, PAUSE)
        for clients in (3, 30)
    ),
    PublishedRow("A crashed daemon runs again", "service-restart", DAEMON_CRASH, (SAME_NODE, OTHER_NODE)),
    PublishedRow("`leader is-leader` on the leader", "is-leader", "on the leader", MEDIAN),
    PublishedRow("`leader is-leader` on a follower", "is-leader", "on a follower", MEDIAN),
    PublishedRow("`leader health --live`", "is-leader", "`health --live`", MEDIAN),
    PublishedRow(
        "Memory and CPU of an idle agent", "footprint-3-instances", "1 election, 3 instances", RESOURCES
    ),
    PublishedRow(
        "Memory and CPU of an idle agent, 500 lines", "footprint-500-lines", "500 guarded lines", RESOURCES
    ),
    PublishedRow(
        "The same after 20 runs of each line",
        "footprint-full-history",
        "500 guarded lines, 20 runs each",
        RESOURCES,
    ),
    PublishedRow(
        "Size of its state directory then",
        "footprint-full-history",
        "500 guarded lines, 20 runs each",
        ("disk",),
    ),
    PublishedRow("Memory and CPU of one server", "footprint-3-instances", "one of 3 servers", RESOURCES),
    PublishedRow("CPU time and memory of one running job", "job-cost", "one running job", JOB_COST),
    PublishedRow("The same with `keep_output`", "job-cost", "one running job, `keep_output`", JOB_COST),
)
OTHERS = (
    PublishedRow("Delay that `leader once` adds to a job", "once", "a job starts later than alone (median)"),
    PublishedRow(
        "Size of the deb, and of its installation", "package", PACKAGE_SIZE, ("file", "installed"), "1"
    ),
    *(PublishedRow(case, "package", case, ("time",)) for case in PACKAGED_GUARDS),
    *(
        PublishedRow(case, "line-cost", case, ("time", "time ratio"))
        for role in (ON_LEADER, ON_FOLLOWER)
        for case in (OUTSIDE_CRON.format(role, caller) for caller in CALLERS)
    ),
    *(
        PublishedRow(case, "line-cost", case, ("time", "time ratio", "RSS", "memory ratio"))
        for case in map(CLAIMING_CALL.format, LINE_USERS)
    ),
    *(
        PublishedRow(case, "line-cost", case, ("not started once", "latest start"))
        for case in map(LINES_DUE_TOGETHER.format, LINE_USERS)
    ),
    *(
        PublishedRow(case, "ticks", case)
        for case in (REPEATED_RUNS, AVOIDABLE_MISSES, WORSE_FAULTS, UNREPORTED_MISSES, UNCLAIMED_STARTS)
    ),
    PublishedRow(
        "Jobs missed or repeated, of 200 due in one second",
        "once",
        "of 200 jobs, not started once",
        samples="1 burst",
    ),
    PublishedRow(
        "The same for 200 lines under `leader cron` in two replicas, and the latest start",
        "container-cron",
        "200 lines due together",
        ("not started once", "latest start"),
    ),
    PublishedRow(
        "Peak memory of `leader cron` then, beside its agent",
        "container-cron",
        "the scheduler",
        ("RSS", "ratio"),
    ),
    PublishedRow("Memory of each of its running calls", "container-cron", "a running call", ("PSS",)),
    *(
        PublishedRow(
            f"200,000 {case} under `leader cron --log json`", "container-log", case, ("time", "ratio")
        )
        for case in ("plain lines", "JSON lines")
    ),
    PublishedRow(
        "Peak memory of `leader cron` meanwhile", "container-log", "the logging scheduler", ("RSS",)
    ),
    PublishedRow(
        "Latest end of a job that ignores SIGTERM, relative to the lease deadline",
        "deadline",
        "a stubborn job is gone after the deadline",
    ),
    PublishedRow(
        "Longest renewal delay while one server hangs", "faults", "an instance hung: the latest renewal"
    ),
    PublishedRow(
        "Shortest lease not lost in one run under CPU, disk and network stress",
        "load-cores-busy",
        stable.CASE,
        (stable.LEASE,),
        remark="of two runs with 0.8.0, one lost 79 leaderships at 2 s, and only 5 s held in both",
    ),
    PublishedRow(
        "Memory and CPU of an idle agent, 7 servers",
        "footprint-7-instances",
        "1 election, 7 instances",
        RESOURCES,
    ),
    PublishedRow(
        "Memory and CPU of an idle agent, 100 elections",
        "footprint-100-elections",
        "100 elections, 3 instances",
        RESOURCES,
    ),
    PublishedRow(
        "CPU of one server, 300 agents",
        "scale-100-and-300-nodes",
        "300 nodes, 1 election, 5 instances: steady",
        ("CPU of an instance",),
    ),
    PublishedRow(
        "CPU of one server, 1,000 emulated agents",
        "served",
        "1,000 nodes, as one server has them",
        ("CPU of it",),
    ),
    *(
        PublishedRow(
            f"200 MB of {content} with `keep_output`, against the plain shell",
            "output",
            f"200 MB of {content}, relative to the shell",
        )
        for content in ("text", "zeros")
    ),
    *(
        PublishedRow(
            f"`leader-once` with `log_output` and {output}, against a run without that setting",
            "run-log",
            f"`leader-once` with {output}",
            ("time ratio",),
            "100",
        )
        for output in ("no output", "1 kB of output", "170 kB of output")
    ),
    PublishedRow(
        "Extra memory of an agent with a full run log",
        "run-log",
        "agent with a full log, after queries and trimming",
        ("extra RSS",),
    ),
    PublishedRow(
        "`leader job runs` then, against `leader jobs`",
        "run-log",
        "`leader job runs`, against `leader jobs`",
        ("time", "time ratio"),
        "20",
    ),
    PublishedRow("A new node copies that log", "run-log", "a new node copies a full log", ("time",)),
    *(
        PublishedRow(
            f"CPU of `leader top` with 2,000 jobs, {case}",
            "screens",
            f"`leader top` with 2,000 jobs, {case}",
            ("CPU",),
        )
        for case in ("idle", "5 runs a second")
    ),
    *(
        PublishedRow(
            f"The agent's response to a probe with 2,000 jobs, a full run log and {case}",
            "screens",
            f"a probe with 2,000 jobs and {case}",
            ("worst",),
            samples,
        )
        for case, samples in (("`leader top`", "60 s"), ("the page", "120 s"))
    ),
    PublishedRow(
        "The agent's memory in the second case",
        "screens",
        "a probe with 2,000 jobs and the page",
        ("RSS",),
        "1",
    ),
    *(
        PublishedRow(
            f"Delay of a start with 2,000 jobs, of which {case}",
            "job-controls",
            case,
            ("p50", "worst", "slowest probe"),
        )
        for case in (ONE_LOCK, LOCK_ON_TWO_NODES, ONE_PARENT, MANY_LOCKS, MANY_LOCKS_UNWEIGHTED)
    ),
    PublishedRow("`leader jobs` with 500 jobs, against 50", "jobs", "500 jobs against 50, on a terminal"),
    PublishedRow("The same in a pipe", "jobs", "500 jobs against 50, piped"),
    PublishedRow("`leader status` on a terminal", "commands", "leader status", MEDIAN),
    PublishedRow(
        "The same with generated data for 50 elections and 200 nodes", "status", "50 x 200 on a terminal"
    ),
    PublishedRow("The same in a pipe", "status", "50 x 200 piped"),
    PublishedRow(
        "Time for which the web page blocks the agent at that size",
        "status",
        "50 x 200: nodes and the page on the agent's loop",
    ),
    PublishedRow("`leader config check`", "commands", "leader config check", MEDIAN),
    PublishedRow("`leader job enable`", "commands", "leader job enable job0", MEDIAN),
    PublishedRow("Load balancer probes (`GET /leader`) on a follower", "probes", "standby GET"),
)
