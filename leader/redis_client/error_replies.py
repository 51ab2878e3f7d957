"""The table that maps Redis error replies to messages for administrators.

The first matching rule wins. Patterns match anywhere in the reply, because Redis up to 6.2 wraps script
errors and wording varies between versions. Templates can use the server's `{name}`, `{place}` (address)
and `{user}`, our `{cluster}`, the pattern's groups, and `{COMMAND}` in upper case. `{at}` is " at {place}",
unless the name already has the address.

Only an error that follows a successful login may name `{user}`. In `redis://PASSWORD@HOST`, which redis-cli
accepts, the user name is the password.
"""

from enum import StrEnum

from leader.base.immutable import immutable

MINIMAL_ACL = (
    "resetkeys ~leader:{cluster}:* resetchannels &leader:{cluster}:* -@all +evalsha +script|load "
    "+hget +hmget +hset +hdel +hgetall +hscan +hlen +hexists +del +info +time +publish +subscribe "
    "+ping +select +client|setname"
)
"""The ACL SETUSER rules that one cluster's agents, `doctor` and `quorum` need."""


class RedisFailureKind(StrEnum):
    """The category of a Redis server failure."""

    NOT_AUTHENTICATED = "not-authenticated"
    WRONG_PASSWORD = "wrong-password"  # noqa: S105  a kind of failure
    NO_PASSWORD_SET = "no-password-set"  # noqa: S105  a kind of failure
    NO_PERMISSION = "no-permission"
    PROTECTED = "protected"
    REPLICA = "replica"
    LOADING = "loading"
    BUSY = "busy"
    OUT_OF_MEMORY = "out-of-memory"
    CANNOT_SAVE = "cannot-save"
    TOO_FEW_REPLICAS = "too-few-replicas"
    CLUSTER = "cluster"
    SENTINEL = "sentinel"
    INCOMPLETE_INFO = "incomplete-info"
    EVICTS = "evicts"
    SCRIPT_FORGOTTEN = "script-forgotten"
    SCRIPT_WRITES = "script-writes"
    KEY = "key"
    TOO_MANY_CLIENTS = "too-many-clients"
    UNKNOWN_COMMAND = "unknown-command"
    DATABASE = "database"
    UNEXPECTED = "unexpected"
    PROTOCOL = "protocol"
    CERTIFICATE = "certificate"
    PLAIN_PORT = "plain-port"
    TLS = "tls"
    UNUSABLE_FILE = "unusable-file"
    REFUSED = "refused"
    UNREACHABLE = "unreachable"
    NAME_NOT_FOUND = "name-not-found"
    RESOLVER_HUNG = "resolver-hung"
    NO_SOCKET = "no-socket"
    SOCKET_FORBIDDEN = "socket-forbidden"
    CONNECTION_LOST = "connection-lost"
    TIMEOUT = "timeout"


@immutable
class RedisErrorMessageRule:
    """A rule that maps Redis errors matching `pattern` to a failure category and a user-facing message.

    The message may put a group of the pattern into a recommended command, so a group matches only a name.
    """

    kind: RedisFailureKind
    pattern: str
    template: str


_NOT_ALLOWED = "Redis server {name} does not let user {user} "
_GRANT = "; allow it there: ACL SETUSER {user} "
_A_CLUSTER = (
    "Redis server {name} is a node of a Redis Cluster, which can lose writes in a "
    "failover, so it cannot vote; "
    "list an independent server instead"
)
_A_REPLICA = (
    "Redis server {name} is a replica, so it cannot vote; unless a failover is in progress, "
    "list an independent primary instead"
)
_A_SENTINEL = (
    "Redis server {name} is a Sentinel, which stores no data, so it cannot vote; list a plain server instead"
)
_OTHER_PROVIDER = "; list a plain Redis or Valkey server, or one of another provider"

SENTINEL_ERROR = "LEADERSENTINEL"
"""The client raises this itself. A Sentinel runs no scripts, and would only report an unknown command."""

ERROR_REPLY_RULES: tuple[RedisErrorMessageRule, ...] = (
    RedisErrorMessageRule(RedisFailureKind.SENTINEL, SENTINEL_ERROR, _A_SENTINEL),
    RedisErrorMessageRule(
        RedisFailureKind.INCOMPLETE_INFO,
        r"LEADERINFO (?P<field>\w+)",
        "Redis server {name} reports no {field} in INFO, which each vote must check, so it cannot vote"
        + _OTHER_PROVIDER,
    ),
    RedisErrorMessageRule(
        RedisFailureKind.KEY,
        r"LEADERKEY wrongtype (?P<key>[\w.:-]+)",
        "Redis server {name} has another program's data under the key {key}; move that program elsewhere, "
        "then remove it with: DEL {key}",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.KEY,
        r"LEADERKEY unreadable (?P<key>[\w.:-]+)",
        "Redis server {name} has data under the key {key} that leader did not write; "
        "find out which program did, then remove it with: DEL {key}",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.KEY,
        r"LEADERKEY newer (?P<key>[\w.:-]+)",
        "Redis server {name} has a record from a newer version of leader under {key}; upgrade this node",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.NO_PERMISSION,
        r"LEADERCOMMAND (?P<command>\w+) .*(?:can't run this command|no permissions to run)",
        _NOT_ALLOWED + "run {COMMAND}" + _GRANT + "+{command}",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.NO_PERMISSION,
        r"no permissions to run the '(?P<command>[\w|-]+)' command",
        _NOT_ALLOWED + "run {COMMAND}" + _GRANT + "+{command}",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.NO_PERMISSION,
        r"can't run this command or subcommand",
        _NOT_ALLOWED + "run a command of the script" + _GRANT + MINIMAL_ACL,
    ),
    RedisErrorMessageRule(
        RedisFailureKind.NO_PERMISSION,
        r"(?i)(?:can't publish to|permissions to access).* channel",
        _NOT_ALLOWED + "use the channel for notices" + _GRANT + "&leader:{cluster}:*",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.NO_PERMISSION,
        r"(?i)(?:can't access at least one of the keys|permissions to access.* key)",
        _NOT_ALLOWED + "use leader's keys" + _GRANT + "~leader:{cluster}:*",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.NO_PERMISSION,
        r"NOPERM|ACL failure",
        _NOT_ALLOWED + "run all commands that an agent needs" + _GRANT + MINIMAL_ACL,
    ),
    RedisErrorMessageRule(
        RedisFailureKind.PROTECTED,
        r"DENIED|protected mode",
        "Redis server {name} is in protected mode, so it serves its own machine only; set a password there "
        "(requirepass) and here (password_file), or protected-mode no there in a network that you trust",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.NO_PASSWORD_SET,
        r"without any password configured|no password is set",
        "Redis server {name} has no password, but this node sends one; set requirepass there, "
        "or remove password_file and the password in the URL here",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.WRONG_PASSWORD,
        r"WRONGPASS|(?i:invalid password|invalid username)",
        "Redis server {name} refuses the password or the user name, or has disabled that user; "
        "correct username and password_file under [quorum], or the URL, where a colon must precede "
        "the password, as in redis://:PASSWORD@HOST",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.NOT_AUTHENTICATED,
        r"NOAUTH|(?i:authentication required)",
        "Redis server {name} requires a password; "
        "set password_file (and username, with an ACL user) under [quorum]",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.REPLICA,
        r"MASTERDOWN",
        "Redis server {name} is a replica that has lost its primary, so it cannot vote; "
        "unless a failover is in progress, list an independent primary instead",
    ),
    RedisErrorMessageRule(RedisFailureKind.REPLICA, r"READONLY", _A_REPLICA),
    RedisErrorMessageRule(
        RedisFailureKind.LOADING,
        r"LOADING",
        "Redis server {name} is still loading its data from disk; wait until it has, or empty it: "
        "a server needs no data to vote",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.BUSY,
        r"\bBUSY\b.*[Yy]ou can only call (?P<ends>[A-Z][A-Z ]*[A-Z](?: or [A-Z][A-Z ]*[A-Z])*)",
        "Redis server {name} is blocked by a script or function that runs for too long; end it there, "
        "as the server says, with {ends}",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.BUSY,
        r"\bBUSY\b",
        "Redis server {name} is blocked by a script that runs for too long; end it there with SCRIPT KILL",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.OUT_OF_MEMORY,
        r"\bOOM\b|(?i:out of memory)",
        "Redis server {name} is full and refuses writes; raise maxmemory there, or move other data elsewhere",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.CANNOT_SAVE,
        r"MISCONF.* AOF",
        "Redis server {name} refuses writes because it cannot write its append-only file; free space there, "
        "or CONFIG SET appendonly no (and CONFIG REWRITE): leases do not need its disk",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.CANNOT_SAVE,
        r"MISCONF",
        "Redis server {name} refuses writes because it cannot save to its disk; free space there, "
        "or set stop-writes-on-bgsave-error no: leases do not need its disk",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.TOO_FEW_REPLICAS,
        r"NOREPLICAS",
        "Redis server {name} refuses writes for lack of replicas; set min-replicas-to-write 0 there: "
        "leases do not need replicas",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.SCRIPT_WRITES,
        r"(?i)write commands not allowed after non deterministic commands",
        "Redis server {name} does not let scripts write after calling TIME; "
        "CONFIG SET lua-replicate-commands yes there (and CONFIG REWRITE)",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.CLUSTER,
        r"CLUSTERDOWN|\bMOVED\b|CROSSSLOT|\bASK\b|TRYAGAIN|(?i:same slot|in cluster mode)",
        _A_CLUSTER,
    ),
    RedisErrorMessageRule(
        RedisFailureKind.SCRIPT_FORGOTTEN,
        r"NOSCRIPT|No matching script",
        "Redis server {name} forgets scripts as soon as they are loaded; list a plain server, "
        "not a proxy that spreads commands over several",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.KEY,
        r"WRONGTYPE",
        "Redis server {name} has another program's data under one of the keys leader:{cluster}:*; "
        "find it with: redis-cli --scan --pattern 'leader:{cluster}:*', then remove it with DEL",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.TOO_MANY_CLIENTS,
        r"max number of clients",
        "Redis server {name} has reached its client limit; raise maxclients there, or close idle clients",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.UNKNOWN_COMMAND,
        r"LEADERCOMMAND (?P<command>\w+) .*(?i:unknown|unsupported|not (?:allowed|available|supported))",
        "Redis server {name} does not let scripts call {COMMAND}, which each vote needs, so it cannot vote"
        + _OTHER_PROVIDER,
    ),
    RedisErrorMessageRule(
        RedisFailureKind.UNKNOWN_COMMAND,
        r"(?i:unknown command)\W+(?P<command>[\w|]+)",
        "Redis server {name} does not know the command {COMMAND}, so it cannot vote: it "
        "is a Sentinel, a proxy, "
        "or renames commands; list a plain server",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.UNKNOWN_COMMAND,
        r"(?i:unknown (?:Redis |Valkey )?command|command is not allowed from script)",
        "Redis server {name} blocks commands that leader's scripts need; list a plain server",
    ),
    RedisErrorMessageRule(
        RedisFailureKind.DATABASE,
        r"(?i:DB index|invalid database)",
        "Redis server {name} has no such database; correct the number at the end of its URL, "
        "or raise databases there",
    ),
)

UNEXPECTED = "Redis server {name} answered with an unexpected error ({text}); see its log and its version"

ELIGIBILITIES = {
    "replica": (RedisFailureKind.REPLICA, _A_REPLICA),
    "cluster": (RedisFailureKind.CLUSTER, _A_CLUSTER),
    "sentinel": (RedisFailureKind.SENTINEL, _A_SENTINEL),
    "evicts": (
        RedisFailureKind.EVICTS,
        (
            "Redis server {name} may evict leases (maxmemory-policy {detail}), so it cannot vote; "
            "set maxmemory-policy noeviction or a volatile one there"
        ),
    ),
    "mode": (
        RedisFailureKind.UNEXPECTED,
        (
            "Redis server {name} runs in a mode that leader does not know ({detail}), so it cannot vote; "
            "list a plain server"
        ),
    ),
}
