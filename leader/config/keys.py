"""The documentation of all sections and keys, from which `leader config init` and leader.toml(5) are made.

Most keys come from their declarations in `model.py`. Only those that `load.py` and `quorum.py` read with code
of their own are described here. A test compares all of them with the keys that the loader accepts.
"""

from leader.base.immutable import immutable
from leader.config import model
from leader.config.declaration import SHELL_COMMANDS, declared_keys
from leader.config.declaration import ConfigKeyDoc as ConfigKeyDoc  # noqa: PLC0414 - the type of a section's keys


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


def _docs(section: type) -> tuple[ConfigKeyDoc, ...]:
    return tuple(key.doc for key in declared_keys(section).values())


COMMANDS = SHELL_COMMANDS.description
_SERVER_LIST = "a list of URLs, or a table of names and URLs"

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

INSTANCES = ConfigKeyDoc(
    "instances",
    _SERVER_LIST,
    "",
    "The servers: redis://[USER[:PASSWORD]@]HOST[:PORT][/DB], rediss:// for TLS, or unix:///PATH[?db=N]. "
    "valkey:// and valkeys:// mean the same as redis:// and rediss://. "
    "A TLS URL that ends in ?ssl_cert_reqs=none accepts any certificate, even an impostor's, so prefer "
    "ca_file. "
    "With three servers, one may fail; with five, two. Every node must list the same servers, by addresses "
    "that mean the same server everywhere, so not localhost. Change the list with `leader quorum`.",
    """[
#   "redis://10.0.0.11:6379",
#   "redis://10.0.1.11:6379",
#   "rediss://10.0.2.11:6379",
]""",
    is_on=True,
    variable="LEADER_QUORUM",
)

PREVIOUS = (
    ConfigKeyDoc(
        "instances",
        _SERVER_LIST,
        "that of [quorum]",
        "The list before the change.",
        '["redis://10.0.0.11:6379"]',
    ),
    ConfigKeyDoc(
        "lease", model.LEASE_DURATION.description, "that of [quorum]", "The lease before the change.", '"10s"'
    ),
)
JOBS = _docs(model.JobsConfig)
API = _docs(model.ApiConfig)

SECTIONS = (
    ConfigSectionDoc("", "", (CLUSTER,), is_on=True),
    ConfigSectionDoc("node", "This machine.", _docs(model.NodeConfig), is_on=True),
    ConfigSectionDoc(
        "quorum",
        "The Redis (6.2 or later) or Valkey servers that vote. They must be independent, without Redis "
        "Cluster, and must not evict keys. Replicas are allowed only if you list just one server. "
        "`leader doctor` checks each server, and says what to change.",
        (INSTANCES, *_docs(model.QuorumConfig)),
        is_on=True,
    ),
    ConfigSectionDoc(
        "quorum.tls",
        "For servers whose URL begins with rediss://. New connections use changed files without a reload.",
        _docs(model.TlsConfig),
    ),
    ConfigSectionDoc(
        "quorum.previous",
        "The old values during a change of the servers or the lease. `leader quorum` writes and removes this "
        "table. If you edit it yourself, leave out a key that does not change.",
        PREVIOUS,
        is_shown=False,
    ),
    ConfigSectionDoc(
        "elections.default",
        "One table for each election, such as [elections.reports]. Without any there is one election, "
        "called default.",
        _docs(model.ElectionConfig),
        is_on=True,
    ),
    ConfigSectionDoc(
        "fitness",
        "Health checks. An unhealthy node hands over its leaderships and does not lead.",
        _docs(model.HealthCheckConfig),
    ),
    ConfigSectionDoc(
        "watchdog",
        "A device that resets this machine if its agent hangs while it leads.",
        _docs(model.WatchdogConfig),
    ),
    ConfigSectionDoc("jobs", "Permissions and stored output of jobs, and all alerts.", JOBS),
    ConfigSectionDoc("api", "The address and permissions of this node's API.", API),
)

VARIABLES = tuple(key.variable for section in SECTIONS for key in section.keys if key.variable)
"""The environment variables that override the file."""
