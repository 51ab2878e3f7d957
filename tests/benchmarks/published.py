"""The rows of RESULTS.md: their labels, and the recorded figures that each one shows."""

from dataclasses import dataclass

from tests.benchmarks import stable


@dataclass(frozen=True, slots=True)
class PublishedRow:
    """A label, the slug of a step in the plan, a case that it records, and the names of the figures."""

    label: str
    step: str
    case: str
    figures: tuple[str, ...] = ("",)


LATENCY, MEDIAN, RESOURCES = ("p50", "p99", "ratio"), ("p50", "ratio"), ("RSS", "CPU")
JOB_COST = ("CPU", "PSS", "ratio")
CRASH, HAND_OVER = "crash of the leader, lease {} s, 3 candidates", "planned hand-over, {} candidates"

COMPARISONS = (
    PublishedRow("Failover after a crash, 2 s lease", "failover-lease-2-s", CRASH.format(2), LATENCY),
    PublishedRow("Failover after a crash, 10 s lease", "failover-lease-10-s", CRASH.format(10), LATENCY),
    PublishedRow("Planned hand-over, 3 nodes", "failover-among-3", HAND_OVER.format(3), LATENCY),
    PublishedRow("Planned hand-over, 20 nodes", "failover-among-20", HAND_OVER.format(20), LATENCY),
    PublishedRow("`leader is-leader` on the leader", "is-leader", "on the leader", MEDIAN),
    PublishedRow("`leader is-leader` on a follower", "is-leader", "on a follower", MEDIAN),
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
    PublishedRow("Memory and CPU of one server", "footprint-3-instances", "one of 3 servers", RESOURCES),
    PublishedRow("CPU time and memory of one running job", "job-cost", "one running job", JOB_COST),
    PublishedRow("The same with `keep_output`", "job-cost", "one running job, `keep_output`", JOB_COST),
)
OTHERS = (
    PublishedRow("Scheduled runs missed, of 120, most during a fault", "ticks", "`once`, missed of 120"),
    PublishedRow("Scheduled runs started twice, of the same 120", "ticks", "`once`, run twice of 120"),
    PublishedRow("Delay that `leader once` adds to a job", "once", "a job starts later than alone (median)"),
    PublishedRow(
        "Time of `leader-once`, against version 0.2.0",
        "previous-release",
        "`leader-once`, first run of a job, against the release",
        ("time ratio",),
    ),
    PublishedRow(
        "Jobs missed or repeated, of 200 due in one second", "once", "of 200 jobs, not started once"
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
        "Shortest lease never lost under CPU, disk and network stress",
        "load-cores-busy",
        stable.CASE,
        (stable.LEASE,),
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
    PublishedRow(
        "200 MB of text with `keep_output`, against the plain shell",
        "output",
        "200 MB of text, relative to the shell",
    ),
    PublishedRow("`leader jobs` with 500 jobs, against 50", "jobs", "500 jobs against 50, on a terminal"),
    PublishedRow("`leader status` on a terminal", "commands", "leader status", MEDIAN),
    PublishedRow(
        "The same with generated data for 50 elections and 200 nodes", "status", "50 x 200 on a terminal"
    ),
    PublishedRow("Load balancer probes (`GET /leader`) on a follower", "probes", "standby GET"),
)
