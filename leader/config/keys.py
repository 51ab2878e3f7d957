"""Documentation of every configuration key.

`leader config init` and `leader.toml(5)` are generated from it. Tests compare its keys and defaults with
the parser's.
"""

from leader.base.immutable import immutable


@immutable
class ConfigKeyDoc:
    """The documentation of one configuration key, also used to generate the example file.

    `default` is a TOML value or a description, and empty for a required key. The example file shows
    `example`, or else the default. That line is commented out unless `is_on` is set. `variable` names
    the environment variable that overrides the key.
    """

    name: str
    takes: str
    default: str
    text: str
    example: str = ""
    is_on: bool = False
    variable: str = ""


@immutable
class ConfigSectionDoc:
    """The documentation of one section of the configuration file; `name` is empty for the top level.

    The generated example file includes the section if `is_shown` is set. The section is commented out
    there unless `is_on` is set.
    """

    name: str
    text: str
    keys: tuple[ConfigKeyDoc, ...]
    is_on: bool = False
    is_shown: bool = True


DURATION_RANGE = "a duration from 100ms to 1h"
LEASES = "a duration from 1s to 1h"
COMMANDS = "a list of commands"
INSTANCES = """[
#   "redis://10.0.0.11:6379",
#   "redis://10.0.1.11:6379",
#   "rediss://10.0.2.11:6379",
]"""

CLUSTER = ConfigKeyDoc(
    "cluster",
    "a name",
    "",
    "The cluster's name, the same on every node. Its keys on the Redis servers begin with leader:NAME, so "
    "several clusters can use the same servers.",
    '"main"',
    is_on=True,
    variable="LEADER_CLUSTER",
)

NODE = ConfigKeyDoc(
    "name",
    "a name",
    "the host name",
    "This node's name, different from that of every other node of the cluster.",
    '"web-1"',
    variable="LEADER_NODE",
)

OBSERVER = ConfigKeyDoc(
    "observer",
    "true or false",
    "false",
    "Whether this node never leads: its priority is 0 in every election.",
    "true",
)

QUORUM = (
    ConfigKeyDoc(
        "instances",
        "a list of URLs, or a table of names and URLs",
        "",
        "The servers: redis://[USER[:PASSWORD]@]HOST[:PORT][/DB], rediss:// for TLS, or unix:///PATH[?db=N]. "
        "valkey:// and valkeys:// mean the same as redis:// and rediss://. "
        "A TLS URL that ends in ?ssl_cert_reqs=none accepts any certificate. "
        "Three tolerate one failure, five two. Every node must list the same servers, by addresses "
        "that mean the same server everywhere.",
        INSTANCES,
        is_on=True,
        variable="LEADER_QUORUM",
    ),
    ConfigKeyDoc(
        "lease",
        LEASES,
        '"10s"',
        "The longest time without a leader after a crash. The same on every node. "
        "leader setup writes 5s, or 10s for one external server.",
        is_on=True,
        variable="LEADER_LEASE",
    ),
    ConfigKeyDoc(
        "username",
        "a name",
        "the server's default user",
        "The ACL user on the servers whose URL names none.",
        '"agent"',
    ),
    ConfigKeyDoc(
        "password_file",
        "an absolute path",
        "systemd's credential leader.password, else none",
        "The file with that user's password, or with the one that requirepass sets.",
        '"/etc/leader/password"',
        variable="LEADER_PASSWORD_FILE",
    ),
    ConfigKeyDoc(
        "generation",
        "a whole number, 1 or more",
        "1",
        "The version of these settings. `leader quorum` raises it in each step of a change of the servers "
        "or the lease.",
        is_on=True,
    ),
)

TLS = (
    ConfigKeyDoc(
        "ca_file",
        "an absolute path",
        "the certificates that the system trusts",
        "The only certificates to trust.",
        '"/etc/leader/ca.pem"',
    ),
    ConfigKeyDoc(
        "cert_file",
        "an absolute path",
        "none",
        "The client certificate, if the servers ask for one.",
        '"/etc/leader/client.pem"',
    ),
    ConfigKeyDoc(
        "key_file", "an absolute path", "none", "The client certificate's key.", '"/etc/leader/client.key"'
    ),
    ConfigKeyDoc(
        "pinned_file",
        "an absolute path",
        "none",
        "The certificate that all servers present, instead of ca_file. Its name and expiry are ignored.",
        '"/etc/leader/server.pem"',
    ),
)

PREVIOUS = (
    ConfigKeyDoc(
        "instances",
        "a list of URLs, or a table of names and URLs",
        "that of [quorum]",
        "The list before the change.",
        '["redis://10.0.0.11:6379"]',
    ),
    ConfigKeyDoc("lease", LEASES, "that of [quorum]", "The lease before the change.", '"10s"'),
)

ELECTION = (
    ConfigKeyDoc(
        "priority",
        "a whole number from 0 to 10000",
        "100",
        "The node with the highest priority is preferred. With 0, this node never leads the election.",
        is_on=True,
    ),
    ConfigKeyDoc(
        "preempt",
        "true or false",
        "false",
        "Whether this node, while it leads, hands over to a node of higher priority.",
        "true",
    ),
    ConfigKeyDoc(
        "preempt_delay",
        "a duration from 1s to 24h",
        "three leases",
        "How long that node must have been able to lead before this one hands over.",
        '"30s"',
    ),
    ConfigKeyDoc(
        "follow_cron",
        "true or false",
        "true",
        "Whether this node ranks last, and hands over if it leads, while its cron cannot start the jobs.",
        "false",
    ),
    ConfigKeyDoc(
        "on_gained",
        COMMANDS,
        "[]",
        "Commands for /bin/sh -c, run in order when this node becomes leader. Their environment has "
        "LEADER_EVENT, LEADER_TERM and LEADER_REASON.",
        '["/usr/local/bin/gained"]',
    ),
    ConfigKeyDoc(
        "on_lost",
        COMMANDS,
        "[]",
        "The same for when this node stops leading; a planned hand-over waits for them.",
        '["/usr/local/bin/lost"]',
    ),
    ConfigKeyDoc("hook_timeout", DURATION_RANGE, '"10s"', "The timeout of each of these commands."),
)

FITNESS = (
    ConfigKeyDoc(
        "command",
        "a list of arguments, without a shell",
        "[]",
        "A command that exits 0 while this node is healthy. Otherwise its last line is shown as the reason.",
        '["/usr/local/bin/fit"]',
    ),
    ConfigKeyDoc("interval", DURATION_RANGE, '"10s"', "How often everything in this table is checked."),
    ConfigKeyDoc(
        "timeout", DURATION_RANGE, '"5s"', "The check fails if the command or a disk takes longer than this."
    ),
    ConfigKeyDoc(
        "rise",
        "a whole number from 1 to 1000",
        "2",
        "After this many good checks in a row the node is healthy again.",
    ),
    ConfigKeyDoc(
        "fall",
        "a whole number from 1 to 1000",
        "3",
        "After this many failed checks in a row the node is unhealthy.",
    ),
    ConfigKeyDoc(
        "max_load_per_cpu",
        "a number",
        "no limit",
        "The highest load average over a minute, per processor. In a container with a limit, its own load "
        "and the processors that it may use count.",
        "8.0",
    ),
    ConfigKeyDoc(
        "max_memory",
        "a percentage",
        "no limit",
        "How much of the memory may be in use; in a container with a limit, how much of the limit.",
        '"95%"',
    ),
    ConfigKeyDoc(
        "min_free_disk",
        "a table of paths and percentages",
        "{}",
        "How much of the file system at each path must be free.",
        '{ "/" = "2%" }',
    ),
    ConfigKeyDoc(
        "required_mounts",
        "a list of absolute paths",
        "[]",
        "Directories on which something must be mounted.",
        '["/srv"]',
    ),
    ConfigKeyDoc(
        "required_processes",
        "a list of names",
        "[]",
        "Processes that must run, by the name that ps -e shows, or by their full name.",
        '["nginx"]',
    ),
)

WATCHDOG = (
    ConfigKeyDoc(
        "mode",
        '"off", "automatic" or "required"',
        '"off"',
        "automatic: use the device if there is one; required: do not lead without it.",
        '"automatic"',
    ),
    ConfigKeyDoc(
        "device",
        "an absolute path",
        '"/dev/watchdog"',
        "A hardware watchdog, or the one from modprobe softdog. No other program may have it open.",
    ),
    ConfigKeyDoc(
        "safety_margin",
        "a duration from 100ms to 10m",
        "a tenth of the lease",
        "A leader that cannot renew its lease stops leading, and ends its jobs, this long before the reset.",
        '"1s"',
    ),
)

JOBS = (
    ConfigKeyDoc(
        "users",
        "a list of names",
        "[]",
        "Users who may run jobs under leader once, besides root, the agent's own user and the members of "
        "[api] group. They can read their own jobs' output, but cannot control the agent.",
        '["www-data", "deploy"]',
    ),
    ConfigKeyDoc(
        "on_trouble",
        COMMANDS,
        "[]",
        "Commands for /bin/sh -c that send an alert when a job has failed, is slow or stuck, or was stopped, "
        "interrupted or missed, when the cluster has a lasting problem, and on recovery. Their environment "
        "has LEADER_SUMMARY (one line), LEADER_TEXT (a line for each problem) and LEADER_JOBS (the affected "
        "jobs). Try them with leader config test-alert.",
        """['curl -fsS -H "Title: $LEADER_SUMMARY" --data-raw "$LEADER_TEXT" https://ntfy.example.org/ops']""",
        variable="LEADER_ON_TROUBLE",
    ),
    ConfigKeyDoc(
        "keep_output",
        "true or false",
        "false",
        "Whether the last 8 KiB of a failed run's output are kept on the Redis servers and on every node. "
        "Anyone who has the servers' password can read them. leader setup enables it for its own servers.",
        "true",
        variable="LEADER_KEEP_OUTPUT",
    ),
    ConfigKeyDoc(
        "log_output",
        "true or false",
        "false",
        "Whether this node keeps up to 128 KiB of the output of each attempt, for up to 35 days. It needs "
        "keep_output. Anyone who has the servers' password can read the output. Turning it off deletes it.",
        "true",
        variable="LEADER_LOG_OUTPUT",
    ),
)

API = (
    ConfigKeyDoc(
        "listen",
        "host and port",
        "nothing is served on TCP",
        "The address of the web page, the metrics and the read-only HTTP API. It has no authentication.",
        '"127.0.0.1:8009"',
        variable="LEADER_LISTEN",
    ),
    ConfigKeyDoc(
        "group",
        "a name",
        '"leader"',
        "The group whose members may control the agent, like root and the agent's own user: step down, "
        "pause, resume, forget nodes, test and mute alerts, and run, stop, disable, enable and clear jobs. "
        "They can also read every job's output.",
    ),
    ConfigKeyDoc(
        "socket_mode",
        "octal permissions",
        '"0666"',
        "The permissions of the agent's socket, which control who can query it.",
    ),
)

SECTIONS = (
    ConfigSectionDoc("", "", (CLUSTER,), is_on=True),
    ConfigSectionDoc("node", "This machine.", (NODE, OBSERVER), is_on=True),
    ConfigSectionDoc(
        "quorum",
        "The Redis (6.2 or later) or Valkey servers, each independent: without Redis Cluster or "
        "eviction of keys. Only a single server may have replicas.",
        QUORUM,
        is_on=True,
    ),
    ConfigSectionDoc(
        "quorum.tls",
        "For servers whose URL begins with rediss://. New connections use changed files without a reload.",
        TLS,
    ),
    ConfigSectionDoc(
        "quorum.previous",
        "Only while you change the servers or the lease: the old values. Leave out what stays the same.",
        PREVIOUS,
        is_shown=False,
    ),
    ConfigSectionDoc(
        "elections.default",
        "One table for each election, such as [elections.reports]. Without any there is one election, "
        "called default.",
        ELECTION,
        is_on=True,
    ),
    ConfigSectionDoc(
        "fitness",
        "Health checks. An unhealthy node hands over its leaderships and does not lead.",
        FITNESS,
    ),
    ConfigSectionDoc(
        "watchdog",
        "A device that resets this machine if its agent hangs while it leads.",
        WATCHDOG,
    ),
    ConfigSectionDoc("jobs", "Permissions and stored output of jobs, and all alerts.", JOBS),
    ConfigSectionDoc("api", "The address and permissions of this node's API.", API),
)

VARIABLES = tuple(key.variable for section in SECTIONS for key in section.keys if key.variable)
"""The environment variables that override the file."""
