"""The table that maps Redis error replies to messages for administrators.

The first matching rule wins. Patterns match anywhere in the reply, because Redis up to 6.2 wraps script
errors and wording varies between versions. Templates can use the server's `{place}` (address)
and `{user}`, our `{cluster}`, the pattern's groups, and `{COMMAND}` in upper case. `{at}` is " at {place}",
unless the name already has the address.

Only an error that follows a successful login may name `{user}`. In `redis://PASSWORD@HOST`, which redis-cli
accepts, the user name is the password.
"""

from enum import StrEnum
from typing import NamedTuple

MINIMAL_ACL = (
    "resetkeys ~leader:{cluster}:* resetchannels &leader:{cluster}:* -@all +evalsha +script|load "
    "+hget +hmget +hset +hdel +hgetall +hscan +hlen +hexists +del +info +time +publish +subscribe "
    "+ping +select +client|setname"
)
"""The ACL SETUSER rules that one cluster's agents, `doctor` and `quorum` need."""


class RedisFailureKind(StrEnum):
    """The category of a Redis server failure. The doctor reports each as the finding `instance-KIND`."""

    NOT_AUTHENTICATED = "not-authenticated"
    """Finding `instance-not-authenticated`: A Redis server requires a password, and this node sends none, so
    the server cannot vote."""
    WRONG_PASSWORD = "wrong-password"  # noqa: S105  a kind of failure
    """Finding `instance-wrong-password`: A Redis server refuses the password or the user name, so it cannot
    vote."""
    NO_PASSWORD_SET = "no-password-set"  # noqa: S105  a kind of failure
    """Finding `instance-no-password-set`: This node sends a password, but the Redis server has none, so it
    cannot vote."""
    NO_PERMISSION = "no-permission"
    """Finding `instance-no-permission`: A Redis server denies the ACL user a command, key or channel, so it
    cannot vote."""
    PROTECTED = "protected"
    """Finding `instance-protected`: A Redis server is in protected mode, so it cannot vote for nodes on other
    machines."""
    REPLICA = "replica"
    """Finding `instance-replica`: A Redis server is a replica, so it cannot vote."""
    LOADING = "loading"
    """Finding `instance-loading`: A Redis server is still loading its data from disk, and cannot vote yet.
    That ends by itself."""
    BUSY = "busy"
    """Finding `instance-busy`: A Redis server is blocked by a script that runs for too long, and cannot vote
    until it ends."""
    OUT_OF_MEMORY = "out-of-memory"
    """Finding `instance-out-of-memory`: A Redis server is full and refuses writes, so it cannot vote."""
    CANNOT_SAVE = "cannot-save"
    """Finding `instance-cannot-save`: A Redis server refuses writes because saving to its disk fails, so it
    cannot vote."""
    TOO_FEW_REPLICAS = "too-few-replicas"
    """Finding `instance-too-few-replicas`: A Redis server refuses writes because of `min-replicas-to-write`,
    so it cannot vote."""
    CLUSTER = "cluster"
    """Finding `instance-cluster`: A Redis server is part of a Redis Cluster, so it cannot vote."""
    SENTINEL = "sentinel"
    """Finding `instance-sentinel`: An address leads to a Sentinel, which stores no data and cannot vote."""
    INCOMPLETE_INFO = "incomplete-info"
    """Finding `instance-incomplete-info`: A Redis server's `INFO` lacks a field that each vote must check, so
    it cannot vote."""
    EVICTS = "evicts"
    """Finding `instance-evicts`: A Redis server's `maxmemory-policy` could evict leases, so it cannot
    vote."""
    SCRIPT_FORGOTTEN = "script-forgotten"
    """Finding `instance-script-forgotten`: A Redis server forgets scripts at once, as some proxies do, so it
    cannot vote."""
    SCRIPT_WRITES = "script-writes"
    """Finding `instance-script-writes`: A Redis server does not let scripts write after calling `TIME`, so it
    cannot vote."""
    KEY = "key"
    """Finding `instance-key`: One of leader's keys on a Redis server holds data of another program or a newer
    version, so that server cannot vote."""
    TOO_MANY_CLIENTS = "too-many-clients"
    """Finding `instance-too-many-clients`: A Redis server has reached `maxclients` and refuses new
    connections, so it cannot vote for an agent that has to reconnect."""
    UNKNOWN_COMMAND = "unknown-command"
    """Finding `instance-unknown-command`: A Redis server lacks or blocks a command that leader needs, so it
    cannot vote."""
    DATABASE = "database"
    """Finding `instance-database`: A Redis server has no database with the number in its URL, so it cannot
    vote."""
    UNEXPECTED = "unexpected"
    """Finding `instance-unexpected`: A Redis server sent an error, or has a mode, that leader does not know,
    so it cannot vote."""
    PROTOCOL = "protocol"
    """Finding `instance-protocol`: What answers at a Redis server's address does not speak the Redis
    protocol, so it cannot vote."""
    CERTIFICATE = "certificate"
    """Finding `instance-certificate`: A Redis server's certificate is untrusted or has expired, or the server
    wants another client certificate, so it cannot vote. The doctor also warns 14 days before the expiry."""
    PLAIN_PORT = "plain-port"
    """Finding `instance-plain-port`: A `rediss://` URL leads to a port that does not answer in TLS, so that
    server cannot vote."""
    TLS = "tls"
    """Finding `instance-tls`: The TLS handshake with a Redis server failed, so it cannot vote."""
    UNUSABLE_FILE = "unusable-file"
    """Finding `instance-unusable-file`: This node cannot use a certificate or key file of `quorum.tls`, so
    the servers that need TLS cannot vote for it."""
    REFUSED = "refused"
    """Finding `instance-refused`: A Redis server refuses connections, so it cannot vote. It is stopped, or
    its URL is wrong."""
    UNREACHABLE = "unreachable"
    """Finding `instance-unreachable`: The network cannot reach a Redis server's address, so it cannot
    vote."""
    NAME_NOT_FOUND = "name-not-found"
    """Finding `instance-name-not-found`: A Redis server's host name does not resolve on this node, so it
    cannot vote."""
    RESOLVER_HUNG = "resolver-hung"
    """Finding `instance-resolver-hung`: The lookup of a Redis server's host name timed out, so it cannot
    vote."""
    NO_SOCKET = "no-socket"
    """Finding `instance-no-socket`: There is no Unix socket at the path in a Redis server's URL, so it cannot
    vote."""
    SOCKET_FORBIDDEN = "socket-forbidden"
    """Finding `instance-socket-forbidden`: The user who runs the doctor may not open a Redis server's Unix
    socket. If the agent's user may not either, that server cannot vote."""
    CONNECTION_LOST = "connection-lost"
    """Finding `instance-connection-lost`: A Redis server closed the connection, and cannot vote until it
    accepts a new one. If it was only restarting, that ends by itself."""
    TIMEOUT = "timeout"
    """Finding `instance-timeout`: A Redis server did not accept the connection or answer in time, so it
    cannot vote."""


class FailureTemplate(NamedTuple):
    """The wording of a failure. Its message is "Redis server NAME", the predicate, "; " and the advice."""

    kind: RedisFailureKind
    predicate: str
    advice: str


def _denied(action: str, acl_rules: str) -> FailureTemplate:
    advice = "allow it there: ACL SETUSER {user} " + acl_rules
    return FailureTemplate(RedisFailureKind.NO_PERMISSION, " does not let user {user} " + action, advice)


_A_CLUSTER = FailureTemplate(
    RedisFailureKind.CLUSTER,
    " is a node of a Redis Cluster, which can lose writes in a failover, so it cannot vote",
    "list an independent server instead",
)
_A_REPLICA = FailureTemplate(
    RedisFailureKind.REPLICA,
    " is a replica, so it cannot vote",
    "unless a failover is in progress, list an independent primary instead",
)
_A_SENTINEL = FailureTemplate(
    RedisFailureKind.SENTINEL,
    " is a Sentinel, which stores no data, so it cannot vote",
    "list a plain server instead",
)
_OTHER_PROVIDER = "list a plain Redis or Valkey server, or one of another provider"

SENTINEL_ERROR = "LEADERSENTINEL"
"""The client raises this itself. A Sentinel runs no scripts, and would only report an unknown command."""

ERROR_REPLY_RULES = {
    SENTINEL_ERROR: _A_SENTINEL,
    r"LEADERINFO (?P<field>\w+)": FailureTemplate(
        RedisFailureKind.INCOMPLETE_INFO,
        " reports no {field} in INFO, which each vote must check, so it cannot vote",
        _OTHER_PROVIDER,
    ),
    r"LEADERKEY wrongtype (?P<key>[\w.:-]+)": FailureTemplate(
        RedisFailureKind.KEY,
        " has another program's data under the key {key}",
        "move that program elsewhere, then remove it with: DEL {key}",
    ),
    r"LEADERKEY unreadable (?P<key>[\w.:-]+)": FailureTemplate(
        RedisFailureKind.KEY,
        " has data under the key {key} that leader did not write",
        "find out which program did, then remove it with: DEL {key}",
    ),
    r"LEADERKEY newer (?P<key>[\w.:-]+)": FailureTemplate(
        RedisFailureKind.KEY, " has a record from a newer version of leader under {key}", "upgrade this node"
    ),
    r"LEADERCOMMAND (?P<command>\w+) .*(?:can't run this command|no permissions to run)": _denied(
        "run {COMMAND}", "+{command}"
    ),
    r"no permissions to run the '(?P<command>[\w|-]+)' command": _denied("run {COMMAND}", "+{command}"),
    r"can't run this command or subcommand": _denied("run a command of the script", MINIMAL_ACL),
    r"(?i)(?:can't publish to|permissions to access).* channel": _denied(
        "use the channel for notices", "&leader:{cluster}:*"
    ),
    r"(?i)(?:can't access at least one of the keys|permissions to access.* key)": _denied(
        "use leader's keys", "~leader:{cluster}:*"
    ),
    r"NOPERM|ACL failure": _denied("run all commands that an agent needs", MINIMAL_ACL),
    r"DENIED|protected mode": FailureTemplate(
        RedisFailureKind.PROTECTED,
        " is in protected mode, so it serves its own machine only",
        "set a password there (requirepass) and here (password_file), or protected-mode no there in a "
        "network that you trust",
    ),
    r"without any password configured|no password is set": FailureTemplate(
        RedisFailureKind.NO_PASSWORD_SET,
        " has no password, but this node sends one",
        "set requirepass there, or remove password_file and the password in the URL here",
    ),
    r"WRONGPASS|(?i:invalid password|invalid username)": FailureTemplate(
        RedisFailureKind.WRONG_PASSWORD,
        " refuses the password or the user name, or has disabled that user",
        "correct username and password_file under [quorum], or the URL, where a colon must precede the "
        "password, as in redis://:PASSWORD@HOST",
    ),
    r"NOAUTH|(?i:authentication required)": FailureTemplate(
        RedisFailureKind.NOT_AUTHENTICATED,
        " requires a password",
        "set password_file (and username, with an ACL user) under [quorum]",
    ),
    r"MASTERDOWN": FailureTemplate(
        RedisFailureKind.REPLICA,
        " is a replica that has lost its primary, so it cannot vote",
        "unless a failover is in progress, list an independent primary instead",
    ),
    r"READONLY": _A_REPLICA,
    r"LOADING": FailureTemplate(
        RedisFailureKind.LOADING,
        " is still loading its data from disk",
        "wait until it has, or empty it: a server needs no data to vote",
    ),
    r"\bBUSY\b.*[Yy]ou can only call (?P<ends>[A-Z][A-Z ]*[A-Z](?: or [A-Z][A-Z ]*[A-Z])*)": FailureTemplate(
        RedisFailureKind.BUSY,
        " is blocked by a script or function that runs for too long",
        "end it there, as the server says, with {ends}",
    ),
    r"\bBUSY\b": FailureTemplate(
        RedisFailureKind.BUSY,
        " is blocked by a script that runs for too long",
        "end it there with SCRIPT KILL",
    ),
    r"\bOOM\b|(?i:out of memory)": FailureTemplate(
        RedisFailureKind.OUT_OF_MEMORY,
        " is full and refuses writes",
        "raise maxmemory there, or move other data elsewhere",
    ),
    r"MISCONF.* AOF": FailureTemplate(
        RedisFailureKind.CANNOT_SAVE,
        " refuses writes because it cannot write its append-only file",
        "free space there, or CONFIG SET appendonly no (and CONFIG REWRITE): leases do not need its disk",
    ),
    r"MISCONF": FailureTemplate(
        RedisFailureKind.CANNOT_SAVE,
        " refuses writes because it cannot save to its disk",
        "free space there, or set stop-writes-on-bgsave-error no: leases do not need its disk",
    ),
    r"NOREPLICAS": FailureTemplate(
        RedisFailureKind.TOO_FEW_REPLICAS,
        " refuses writes for lack of replicas",
        "set min-replicas-to-write 0 there: leases do not need replicas",
    ),
    r"(?i)write commands not allowed after non deterministic commands": FailureTemplate(
        RedisFailureKind.SCRIPT_WRITES,
        " does not let scripts write after calling TIME",
        "CONFIG SET lua-replicate-commands yes there (and CONFIG REWRITE)",
    ),
    r"CLUSTERDOWN|\bMOVED\b|CROSSSLOT|\bASK\b|TRYAGAIN|(?i:same slot|in cluster mode)": _A_CLUSTER,
    r"NOSCRIPT|No matching script": FailureTemplate(
        RedisFailureKind.SCRIPT_FORGOTTEN,
        " forgets scripts as soon as they are loaded",
        "list a plain server, not a proxy that spreads commands over several",
    ),
    r"WRONGTYPE": FailureTemplate(
        RedisFailureKind.KEY,
        " has another program's data under one of the keys leader:{cluster}:*",
        "find it with: redis-cli --scan --pattern 'leader:{cluster}:*', then remove it with DEL",
    ),
    r"max number of clients": FailureTemplate(
        RedisFailureKind.TOO_MANY_CLIENTS,
        " has reached its client limit",
        "raise maxclients there, or close idle clients",
    ),
    r"LEADERCOMMAND (?P<command>\w+) .*"
    r"(?i:unknown|unsupported|not (?:allowed|available|supported))": FailureTemplate(
        RedisFailureKind.UNKNOWN_COMMAND,
        " does not let scripts call {COMMAND}, which each vote needs, so it cannot vote",
        _OTHER_PROVIDER,
    ),
    r"(?i:unknown command)\W+(?P<command>[\w|]+)": FailureTemplate(
        RedisFailureKind.UNKNOWN_COMMAND,
        " does not know the command {COMMAND}, so it cannot vote: it is a Sentinel, a proxy, or renames "
        "commands",
        "list a plain server",
    ),
    r"(?i:unknown (?:Redis |Valkey )?command|command is not allowed from script)": FailureTemplate(
        RedisFailureKind.UNKNOWN_COMMAND, " blocks commands that leader's scripts need", "list a plain server"
    ),
    r"(?i:DB index|invalid database)": FailureTemplate(
        RedisFailureKind.DATABASE,
        " has no such database",
        "correct the number at the end of its URL, or raise databases there",
    ),
}
"""By pattern. A message may put a group into a recommended command, so a group matches only a name."""

UNEXPECTED = FailureTemplate(
    RedisFailureKind.UNEXPECTED, " answered with an unexpected error ({text})", "see its log and its version"
)

ELIGIBILITIES = {
    "replica": _A_REPLICA,
    "cluster": _A_CLUSTER,
    "sentinel": _A_SENTINEL,
    "evicts": FailureTemplate(
        RedisFailureKind.EVICTS,
        " may evict leases (maxmemory-policy {detail}), so it cannot vote",
        "set maxmemory-policy noeviction or a volatile one there",
    ),
    "mode": FailureTemplate(
        RedisFailureKind.UNEXPECTED,
        " runs in a mode that leader does not know ({detail}), so it cannot vote",
        "list a plain server",
    ),
}
