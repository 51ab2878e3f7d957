"""The sections of RESULTS.md: their rows and notes, and the recorded figures that each row shows."""

from dataclasses import dataclass

from tests.benchmarks import stable


@dataclass(frozen=True, slots=True)
class PublishedRow:
    """A label, the slug of a step in the plan, a case that it records, and the names of the figures."""

    label: str
    step: str
    case: str
    figures: tuple[str, ...] = ("",)
    samples: str = ""
    """The sample size, unless the case records its own as the figure `of`."""


@dataclass(frozen=True, slots=True)
class Section:
    """A heading, its table, and the Markdown below the table."""

    title: str
    rows: tuple[PublishedRow, ...]
    notes: str


LATENCY, MEDIAN, RESOURCES = ("p50", "p99", "ratio"), ("p50", "ratio"), ("RSS", "CPU")
JOB_COST, BURST = ("CPU", "PSS", "ratio"), ("not started once", "latest start")
IDLE_SAMPLES, JOB_COST_SAMPLES, FAULT_SAMPLES = "60 s", "9 rounds of 20", "15 to 45 for each fault"

CRASH, HAND_OVER = "crash of the leader, lease {} s, 3 candidates", "planned hand-over, {} candidates"
RECOVERY = "a leader after {}, {} clients"
RESTART, PAUSE = "a restart of all servers", "a pause of all servers"
PACKAGE_SIZE = "size of the package"
DAEMON_CRASH, SAME_NODE, OTHER_NODE = "crash of a daemon", "same node", "other node"
FULL_HISTORY = "500 guarded lines, 20 runs each"
ONE_LOCK = "200 wait for one lock"
LOCK_ON_TWO_NODES = "200 wait for one lock, on two nodes"
MANY_LOCKS = "200 wait for 200 locks that another node frees together"
MANY_LOCKS_UNWEIGHTED = f"{MANY_LOCKS}, without a CPU weight"
ONE_PARENT = "200 wait for one parent on another node"
CLAIMING_CALL = "a claiming call"
LINES_DUE_TOGETHER = "200 `is-leader` lines due together"
REPEATED_RUNS = "Started twice under `leader-once` or `is-leader`, in all faults"
AVOIDABLE_MISSES = "Missed under either guard, where the design allows every run"
WORSE_FAULTS = "Faults in which `is-leader` misses more than `leader-once` beside it, beyond chance"
UNCLAIMED_STARTS = "Started by an `is-leader` line without a claim"
UNREPORTED_MISSES = "Missed under either guard, and not reported"

FIGURE_FORMATS = {
    **{name: f"{name} {{}}" for name in ("p99", "worst", "slowest probe", SAME_NODE, OTHER_NODE)},
    "not started once": "{} missed or repeated",
    "latest start": "last start after {}",
    "lost leaderships": "{} leaderships lost",
    "installed": "{} installed",
}
"""How to show the figures that their unit does not explain. `{}` stands for the value or its goal."""

FAILOVER = Section(
    "Failover and recovery",
    (
        *(
            PublishedRow(
                f"Failover after a crash, {lease_s} s lease",
                f"failover-lease-{lease_s}-s",
                CRASH.format(lease_s),
                LATENCY,
            )
            for lease_s in (2, 10)
        ),
        *(
            PublishedRow(
                f"Planned hand-over, {nodes} nodes",
                f"failover-among-{nodes}",
                HAND_OVER.format(nodes),
                LATENCY,
            )
            for nodes in (3, 20)
        ),
        *(
            PublishedRow(
                f"Time to a leader after {outage}, {nodes} nodes",
                f"recovery-{nodes}-nodes",
                RECOVERY.format(outage, nodes),
                ("p50", "worst", "ratio"),
            )
            for outage in (RESTART, PAUSE)
            for nodes in (3, 30)
        ),
        PublishedRow(
            "Time until a crashed daemon runs again", "service-restart", DAEMON_CRASH, (SAME_NODE, OTHER_NODE)
        ),
    ),
    """\
- `leader` and etcd have three servers each. etcd writes to disk; the Redis servers do not. `SET NX PX` is
  redis-py's lock on one server, polled every 100 ms. All get the same lease, except that `etcdctl elect`,
  which is used for the hand-overs, has no option for it.
- Failover and hand-over are timed from SIGKILL or SIGTERM to the leader's process until another node reports
  that it leads. In a hand-over, the systems take turns. All nodes share this machine's cores, so with 20
  nodes, the successor competes with 18 others that handle the same notification.
- The time to a leader is measured with TLS, from the end of the outage until a client reports a leadership
  that lasts. It is 0 if the earlier leader never gave up. The goal is three leases. A pause lasts one lease,
  and a restart a second longer. etcd returns with its data. Redis returns empty, and an empty server does not
  vote for one lease. An `etcdctl lock` that exits is restarted at once.
- A daemon that has run for a minute is timed from SIGKILL until a new copy runs. For "other node", it stays
  broken on the first. `leader run --service` covers both cases: it moves after three failed restarts.
  `etcdctl lock` has waiters on both other nodes, and a shell loop with a 1 s delay for each case: inside
  the lock, which never moves the daemon, or around it, which moves it at every crash.""",
)
GUARDS = Section(
    "Cost of a guard",
    (
        PublishedRow("`leader is-leader` outside cron, on the leader", "is-leader", "on the leader", MEDIAN),
        PublishedRow("`leader is-leader` outside cron, on a follower", "is-leader", "on a follower", MEDIAN),
        PublishedRow("`leader health --live`", "is-leader", "`health --live`", MEDIAN),
        PublishedRow(
            "Time until `leader is-leader &&` starts a cron job",
            "line-cost",
            CLAIMING_CALL,
            ("time", "time ratio"),
        ),
        PublishedRow(
            "Peak memory of `leader is-leader &&` in a cron job",
            "line-cost",
            CLAIMING_CALL,
            ("RSS", "memory ratio"),
        ),
        PublishedRow(
            "Delay that `leader once` adds to a job",
            "once",
            "a job starts later than alone (median)",
            samples="100",
        ),
        *(
            PublishedRow(
                f"CPU time and memory of one job under `leader-once`{label}",
                "job-cost",
                f"one running job{case}",
                JOB_COST,
                JOB_COST_SAMPLES,
            )
            for label, case in (("", ""), (" with `keep_output`", ", `keep_output`"))
        ),
    ),
    """\
- Outside cron, `is-leader` only asks who leads. On the leader, a shell script reads the answer from local
  files; a follower starts Python. `etcdctl get` and `redis-cli get` query a server.
- In a crontab line, `is-leader` also records the run on the Redis servers, so that no other node starts it.
  It takes turns with `leader-once` under Debian's cron, as the user `www-data`. Each is timed from its call
  until its job starts, and its memory is that of its largest process.
- A job's CPU time and memory cover all its processes from start to exit, without the agent. That memory is
  the proportional set size, in which 20 running jobs share their common pages.""",
)
FOOTPRINT = Section(
    "Memory, CPU and disk space",
    (
        *(
            PublishedRow(f"Memory and CPU of {label}", f"footprint-{step}", case, RESOURCES, IDLE_SAMPLES)
            for label, step, case in (
                ("an idle agent", "3-instances", "1 election, 3 instances"),
                ("an idle agent with 7 servers", "7-instances", "1 election, 7 instances"),
                ("an idle agent with 100 elections", "100-elections", "100 elections, 3 instances"),
                ("an idle agent with 500 jobs that have not run yet", "500-lines", "500 guarded lines"),
                ("an idle agent with 500 jobs of 20 runs each", "full-history", FULL_HISTORY),
                ("one server with 3 agents", "3-instances", "one of 3 servers"),
            )
        ),
        PublishedRow(
            "CPU of one of 5 servers with 300 agents",
            "scale",
            "300 nodes, 1 election, 5 instances: steady",
            ("CPU of an instance", "lost leaderships"),
            "40 s",
        ),
        PublishedRow(
            "CPU of one of 5 servers with 1,000 emulated agents",
            "served",
            "1,000 nodes, as one server has them",
            ("CPU of it",),
            "60 s",
        ),
        PublishedRow(
            "Size of the state directory with 500 jobs of 20 runs each",
            "footprint-full-history",
            FULL_HISTORY,
            ("disk",),
            "1",
        ),
        PublishedRow("Size of the deb", "package", PACKAGE_SIZE, ("file", "installed"), "1"),
    ),
    """\
- An agent is compared with `etcdctl lock`, and a Redis server with an etcd server. In a cluster of three
  agents, each figure is the highest of the processes. On a busy virtualization host, all idle CPU figures can
  be several times as high, so compare them within a row.
- Every agent sends three heartbeats per lease to each server, so a longer lease lowers the servers' load.""",
)
MANY_JOBS = Section(
    "Many jobs at once",
    (
        PublishedRow(
            "200 `leader is-leader &&` lines due together, on one node",
            "line-cost",
            LINES_DUE_TOGETHER,
            BURST,
            "1 burst",
        ),
        PublishedRow(
            "Runs missed or repeated when three nodes each call `leader once` for 200 jobs together",
            "once",
            "of 200 jobs, not started once",
            samples="1 burst",
        ),
        *(
            PublishedRow(label, "container-cron", case, figures, "2 bursts")
            for label, case, figures in (
                (
                    "200 lines due together under `leader cron`, in two replicas",
                    "200 lines due together",
                    BURST,
                ),
                (
                    "Peak memory of the scheduler of `leader cron` with 200 running jobs",
                    "the scheduler",
                    ("RSS", "ratio"),
                ),
                ("Memory that `leader cron` needs for each running job", "a running call", ("PSS",)),
            )
        ),
        *(
            PublishedRow(
                f"Delay of a start when 200 jobs wait {label}",
                "job-controls",
                case,
                ("p50", "worst", "slowest probe"),
                "200 starts",
            )
            for label, case in (
                ("for one lock on one node", ONE_LOCK),
                ("for one lock on two nodes", LOCK_ON_TWO_NODES),
                ("for one parent job on another node", ONE_PARENT),
                ("for 200 locks that another node frees together", MANY_LOCKS),
                (
                    "for 200 locks that another node frees together, without `CPUWeight`",
                    MANY_LOCKS_UNWEIGHTED,
                ),
            )
        ),
    ),
    """\
- The last start counts from the due time. For the `is-leader` lines, it includes the second that Debian's
  cron itself waits.
- The [waiting jobs](../../leader/manual/guide/job-controls.md) are among 2,000, and are called 20 at a time.
  The delay runs from the end of the awaited command to the start of the next. A probe is a request to an
  agent's `/livez`. Each agent has its systemd unit's `CPUWeight` against the jobs. Without it, agents and
  jobs share one control group, as in a container.""",
)
FAULTS = Section(
    "Faults and stress",
    (
        *(
            PublishedRow(label, "ticks", case, samples=FAULT_SAMPLES)
            for label, case in (
                ("Runs that `leader-once` or `is-leader` started twice under faults", REPEATED_RUNS),
                ("Runs that a guard missed under faults, and that were not reported", UNREPORTED_MISSES),
                ("Runs that a guard missed under faults that should cost no run", AVOIDABLE_MISSES),
                (
                    "Faults in which `is-leader` missed significantly more runs than `leader-once`",
                    WORSE_FAULTS,
                ),
                (
                    "Runs that an `is-leader` line started under faults without recording them",
                    UNCLAIMED_STARTS,
                ),
            )
        ),
        PublishedRow(
            "Latest end of a job that ignores SIGTERM, relative to the end of a 2 s lease",
            "deadline",
            "a stubborn job is gone after the deadline",
            samples="50",
        ),
        *(
            PublishedRow(
                f"{label} while one of three servers hangs",
                "faults",
                f"an instance hung: {case}",
                samples="10 leases",
            )
            for label, case in (
                ("Longest delay of a lease renewal", "the latest renewal"),
                ("Leaderships lost", "leaderships lost"),
            )
        ),
        PublishedRow(
            "Shortest lease at which no leadership was lost under stress, of 1, 2, 5 and 10 s",
            "load-cores-busy",
            stable.CASE,
            (stable.LEASE,),
            "15 min",
        ),
    ),
    """\
- [FAULT_RUNS.md](FAULT_RUNS.md) lists the faults. Only two of them may cost a run: the loss of the majority
  of servers, and the death of a whole machine while it records a start.
- The job that ignores SIGTERM runs under `leader run`, and all servers hang. A negative time means that all
  its processes were gone before the lease ended.
- The stress is busy cores, a busy disk, one server slowed to 200 ms, and 1 % of packets lost. Each kind has
  one cluster for each lease, and all 48 agents and 48 servers compete for the same cores. So the shortest
  lease depends on the machine and on chance, and is no recommendation.""",
)
RUN_LOG = Section(
    "Output and the run log",
    (
        *(
            PublishedRow(
                f"Time of a job that prints 200 MB of {content}, with `keep_output` against a plain shell",
                "output",
                f"200 MB of {content}, relative to the shell",
                samples="9",
            )
            for content in ("text", "zeros")
        ),
        *(
            PublishedRow(
                f"Time of `leader-once` for a job with {output}, with `log_output` against without",
                "run-log",
                f"`leader-once` with {output}",
                ("time ratio",),
                "100",
            )
            for output in ("no output", "1 kB of output", "170 kB of output")
        ),
        *(
            PublishedRow(label, "run-log", f"{table} of 50 minutely jobs", ("file", "minutely"), "1")
            for label, table in (
                ("Size of a full run log, and how long it keeps the successes of 50 minutely jobs", "runs"),
                (
                    "Size of a full output log, and how long it keeps 1 kB from each of 50 minutely jobs",
                    "outputs",
                ),
            )
        ),
        PublishedRow(
            "Extra memory of an agent with full logs",
            "run-log",
            "agent with a full log, after queries and trimming",
            ("extra RSS",),
            "1",
        ),
        PublishedRow(
            "`leader job runs` with a full run log, against `leader jobs`",
            "run-log",
            "`leader job runs`, against `leader jobs`",
            ("time", "time ratio"),
            "20",
        ),
        PublishedRow(
            "Time until a new node has copied a full run log",
            "run-log",
            "a new node copies a full log",
            ("time",),
            "1",
        ),
    ),
    """\
- The logs are filled with generated runs. The job that takes most room loses its oldest runs first, so rarer
  jobs and failures are kept for longer than the minutely successes.
- The cluster with `log_output` has full logs. It takes turns with one that has only `keep_output` and new
  logs, which is also the baseline for the extra memory.""",
)
SCREENS = Section(
    "Screens and probes",
    (
        PublishedRow(
            "`leader status` with 50 elections and 200 nodes",
            "status",
            "50 x 200 on a terminal",
            samples="15",
        ),
        PublishedRow(
            "Time of `leader jobs` with 500 jobs, against 50 jobs",
            "jobs",
            "500 jobs against 50, on a terminal",
            samples="21",
        ),
        PublishedRow(
            "CPU of an idle `leader top` with 2,000 jobs",
            "screens",
            "`leader top` with 2,000 jobs, idle",
            ("CPU",),
        ),
        *(
            PublishedRow(
                f"Response to a probe while {screen} shows 2,000 jobs",
                "screens",
                f"a probe with 2,000 jobs and {case}",
                ("worst",),
            )
            for screen, case in (("`leader top`", "`leader top`"), ("the web page", "the page"))
        ),
        PublishedRow(
            "Memory of an agent while the web page shows 2,000 jobs",
            "screens",
            "a probe with 2,000 jobs and the page",
            ("RSS",),
        ),
        PublishedRow(
            "Load balancer probes (`GET /leader`) on a follower", "probes", "standby GET", samples="20,000"
        ),
    ),
    """\
- The commands run on a terminal, and are timed as whole processes. `leader status` reads generated data from
  a fake agent.
- The 2,000 jobs have ten runs each in the job history, and a full run log. The web page's overview and one
  job's page are reloaded up to five times a second.""",
)
SECTIONS = (FAILOVER, GUARDS, FOOTPRINT, MANY_JOBS, FAULTS, RUN_LOG, SCREENS)
PUBLISHED_ROWS = tuple(*section.rows for section in SECTIONS)
