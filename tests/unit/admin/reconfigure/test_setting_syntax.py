"""Keys and values of `leader config set`, as a shell passes them."""

import shlex
import tomllib

import pytest

from leader.admin.reconfigure.setting_syntax import (
    KEYS,
    parse_key,
    parse_quorum_value,
    parse_value,
    refuse_cluster_wide_key,
)
from leader.errors import UsageError

SETTABLE_KEYS = [key for key in KEYS if not key.startswith(("cluster", "quorum"))]


def parse(line: str) -> object:
    """Return the value of a typed `KEY VALUE…`."""
    key, *words = shlex.split(line)
    return parse_value(parse_key(key), words)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("jobs.users alice", ["alice"]),
        ("jobs.users alice bob", ["alice", "bob"]),
        ("jobs.users alice,bob", ["alice", "bob"]),
        ("jobs.users alice, bob alice", ["alice", "bob"]),
        ("jobs.users 'alice bob'", ["alice", "bob"]),
        ("""jobs.users '["alice", "bob"]'""", ["alice", "bob"]),
        ("jobs.users []", []),
        ("jobs.users 1000", ["1000"]),
        ("jobs.keep_output true", True),
        ("jobs.keep_output Off", False),
        ("elections.reports.priority 0", 0),
        ("elections.reports.preempt_delay 1m30s", "1m30s"),
        ("""elections.reports.preempt_delay '"30s"'""", "30s"),
        ("fitness.max_load_per_cpu 1.5", 1.5),
        ("fitness.max_memory 90%", "90%"),
        ("fitness.required_mounts '/srv/my files' /mnt", ["/srv/my files", "/mnt"]),
        ("fitness.min_free_disk /=2% /var=10%", {"/": "2%", "/var": "10%"}),
        ("""fitness.command 'test -e "/run/a b"'""", ["test", "-e", "/run/a b"]),
        ("fitness.command sh -c 'df | grep a,b'", ["sh", "-c", "df | grep a,b"]),
        ("api.socket_mode 0660", "0660"),
        ("api.listen [::1]:8009", "[::1]:8009"),
        ("node.name 123", "123"),
        ("watchdog.mode off", "off"),
        ("""jobs.on_trouble 'mail -s "$LEADER_SUMMARY" a,b'""", ['mail -s "$LEADER_SUMMARY" a,b']),
        ("jobs.on_trouble 'send one' 'send two'", ["send one", "send two"]),
        ("jobs.on_trouble /usr/local/bin/alert", ["/usr/local/bin/alert"]),
        ("jobs.on_trouble '[ -e /run/quiet ] || send'", ["[ -e /run/quiet ] || send"]),
    ],
)
def test_value_gets_the_type_of_its_key(line: str, expected: object) -> None:
    """The same word is a number, a boolean or a string, depending on the key."""
    value = parse(line)
    assert (value, type(value)) == (expected, type(expected))


@pytest.mark.parametrize("key", SETTABLE_KEYS)
def test_documented_example_is_accepted_as_written(key: str) -> None:
    """A key's type is taken from its example, so a new key must have a valid one."""
    example = KEYS[key].example or KEYS[key].default
    assert parse_value(parse_key(key), [example]) == tomllib.loads(f"value = {example}")["value"]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("jobs.users", "leader config unset jobs.users"),
        ("jobs.users ''", "leader config unset jobs.users"),
        ("jobs.users ,", "leader config unset jobs.users"),
        ("jobs.users [alice,bob]", "TOML list"),
        ("jobs.users \udcff", "UTF-8"),
        ("jobs.keep_output true false", "one value"),
        ("jobs.on_trouble send SECRET", "single quotes"),
        ("""jobs.on_trouble '["send SECRET", ""]'""", "TOML list"),
        ("""jobs.on_trouble '["send SECRET"'""", "TOML list"),
        ("jobs.on_trouble [send SECRET]", "TOML list"),
        ("fitness.command 'get SECRET | grep up'", "without a shell"),
        ("""fitness.command 'get "SECRET'""", "unclosed quote"),
        ("fitness.min_free_disk 5%", "/=2%"),
        ("'send https://SECRET'", "give the key first"),
        ("jobs.user alice", "did you mean jobs.users?"),
        ("job.users alice", "did you mean jobs.users?"),
        ("on_trouble SECRET", "did you mean jobs.on_trouble?"),
        ("jobs.on-trouble SECRET", "did you mean jobs.on_trouble?"),
        ("node.keep_output true", "did you mean jobs.keep_output?"),
        ("elections.priority 1", "did you mean elections.default.priority?"),
        ("elections.reports.priorty 1", "did you mean elections.reports.priority?"),
        ("elections.reports 1", "elections.reports.priority, elections.reports.preempt"),
        ("elections.a/b.priority 1", "an election's name"),
        ("jobs alice", "jobs.users, jobs.on_trouble"),
        ("xyz 1", "give its name: node, quorum"),
    ],
)
def test_mistake_is_explained_without_quoting_a_command(line: str, message: str) -> None:
    """A command may contain a secret."""
    with pytest.raises(UsageError) as raised:
        parse(line)
    assert message in str(raised.value)
    assert "SECRET" not in str(raised.value)


@pytest.mark.parametrize("key", ["elections.eu.west.priority", 'elections."eu.west".priority'])
def test_election_name_may_contain_dots(key: str) -> None:
    """Quotes are optional."""
    assert parse_key(key) == ("elections", "eu.west", "priority")


def test_misspelled_key_is_not_taken_for_an_election_to_remove() -> None:
    """To remove an election, a name with dots needs quotes."""
    assert parse_key('elections."eu.west"', allow_election=True) == ("elections", "eu.west")
    with pytest.raises(UsageError, match="did you mean"):
        parse_key("elections.reports.priorty", allow_election=True)


@pytest.mark.parametrize(
    ("key", "message"),
    [
        ("quorum.lease", "`leader quorum --lease DURATION --ssh USER@HOST`"),
        ("quorum.instances", "`leader quorum --set ADDRESS… --ssh USER@HOST`"),
        ("quorum.generation", "writes quorum.generation itself"),
        ("quorum.previous.lease", "writes quorum.previous itself"),
        ("quorum.password", "edit the file"),
        ("quorum.tls.ca_file", "edit the file"),
        ("cluster", "stop all agents"),
    ],
)
def test_cluster_wide_key_is_refused_with_the_right_procedure(key: str, message: str) -> None:
    """Changing one of these node by node would stop or split the cluster."""
    with pytest.raises(UsageError) as raised:
        refuse_cluster_wide_key(key)
    assert message in str(raised.value)


@pytest.mark.parametrize("key", [key for key in KEYS if key not in SETTABLE_KEYS])
def test_no_quorum_key_is_edited_as_an_ordinary_setting(key: str) -> None:
    """A key that is added to [quorum] later must get a rule too."""
    with pytest.raises(UsageError):
        refuse_cluster_wide_key(key)


@pytest.mark.parametrize(
    ("key", "words", "expected"),
    [
        ("quorum.lease", ["8s"], ([], "8s")),
        ("quorum.lease", ['"8s"'], ([], "8s")),
        ("quorum.instances", ["10.0.0.1", "[fd00::1]"], (["10.0.0.1", "[fd00::1]"], None)),
        ("quorum.instances", ['["redis://a", "redis://b"]'], (["redis://a", "redis://b"], None)),
    ],
)
def test_quorum_value_becomes_the_arguments_of_leader_quorum(
    key: str, words: list[str], expected: object
) -> None:
    """A value may be copied from a configuration file."""
    assert parse_quorum_value(key, words) == expected
