"""Loading the configuration: values, precedence and error messages."""

import os
import pwd
import socket
import tomllib
from pathlib import Path
from typing import Any

import pytest

from leader.config.load import from_document, load
from leader.config.model import Config, JobsConfig
from leader.config.show import render
from leader.election.configuration import compatibility_key, quorum_voters
from leader.election.rules.calls import QuorumCompatibilityKey
from leader.election.rules.quorum import JointQuorum
from leader.errors import ConfigurationError
from tests.support.certificates import Authority

THREE = ["redis://10.0.0.11:6379", "redis://10.0.1.11:6379", "rediss://10.0.2.11:6379"]
NOBODY = 65_534
GOOD = {"cluster": "prod", "node": {"name": "web-1"}, "quorum": {"instances": THREE}}


@pytest.fixture(autouse=True)
def empty_system_trust_store(monkeypatch: pytest.MonkeyPatch) -> None:
    """Skip parsing the system's CA certificates, which takes most of the time of loading a TLS address."""
    monkeypatch.setenv("SSL_CERT_FILE", os.devnull)


def read(toml: str = "", environ: dict[str, str] | None = None, **quorum: object) -> Config:
    """Load a valid document with this extra TOML and these [quorum] keys."""
    document: dict[str, Any] = GOOD | tomllib.loads(toml)
    return from_document(document | {"quorum": document["quorum"] | quorum}, "leader.toml", environ)


def problems(toml: str = "", environ: dict[str, str] | None = None, **quorum: object) -> str:
    """Return the errors that `read` raises, one per line."""
    with pytest.raises(ConfigurationError) as refusal:
        read(toml, environ, **quorum)
    return str(refusal.value)


class TestValuesAndPrecedence:
    """Values, defaults and precedence."""

    def test_minimal_config_uses_defaults(self) -> None:
        """The defaults are a 10 s lease, generation 1, and one election called `default`."""
        config = read()
        assert (config.cluster, config.node.name, config.quorum.lease_ms) == ("prod", "web-1", 10_000)
        assert [instance.name for instance in config.quorum.instances] == [
            "10.0.0.11:6379/0",
            "10.0.1.11:6379/0",
            "10.0.2.11:6379/0",
        ]
        assert config.quorum.majority == 2
        assert [instance.tls for instance in config.quorum.instances] == [False, False, True]
        assert list(config.elections) == ["default"]
        assert config.elections["default"].priority == 100
        assert config.api.socket_mode == 0o666
        assert config.notes == ()

    def test_every_documented_key_is_loaded(self) -> None:
        """No note calls these keys ineffective."""
        config = read(
            """
            [elections.default]
            [elections.reports]
            priority = 0
            preempt = true
            preempt_delay = "45s"
            on_gained = ["/usr/local/bin/gained"]
            on_lost = ["/usr/local/bin/lost"]
            hook_timeout = "5s"
            [fitness]
            command = ["/usr/local/bin/fit"]
            interval = "3s"
            timeout = "1s"
            rise = 1
            fall = 2
            max_load_per_cpu = 8
            max_memory = "95%"
            min_free_disk = { "/" = "2%" }
            required_mounts = ["/srv"]
            required_processes = ["nginx"]
            [jobs]
            users = ["deploy"]
            on_trouble = ['tell "$LEADER_SUMMARY"']
            [api]
            listen = "127.0.0.1:8009"
            group = "ops"
            socket_mode = "0660"
            """
        )
        assert list(config.elections) == ["default", "reports"]
        assert config.elections["reports"].priority == 0
        assert config.elections["reports"].hook_timeout_ms == 5_000
        assert config.elections["reports"].preempt_delay_ms == 45_000
        assert config.fitness.min_free_disk_percent == {"/": 2.0}
        assert config.jobs == JobsConfig(("deploy",), ('tell "$LEADER_SUMMARY"',))
        assert config.api.socket_mode == 0o660
        message = "\n".join(config.notes)
        assert "preempt" not in message
        assert "on_gained" not in message
        assert "api.group" not in message
        assert "api.listen" not in message

    def test_preempt_delay_defaults_to_three_leases(self) -> None:
        """`config show` prints the delay only for elections with preemption."""
        text = "[elections.a]\npreempt = true\n[elections.b]"
        config = read(text, lease="20s")
        assert {election.preempt_delay_ms for election in config.elections.values()} == {60_000}
        assert render(config).count("preempt_delay") == 1
        assert "elections.a.preempt_delay" in problems('[elections.a]\npreempt_delay = "10ms"')

    def test_instance_names_and_order_do_not_affect_fingerprint(self) -> None:
        """A table assigns the names."""
        named = read(instances={"c": THREE[2], "a": THREE[0], "b": THREE[1]})
        assert [instance.name for instance in named.quorum.instances] == ["c", "a", "b"]
        assert named.quorum.fingerprint == read().quorum.fingerprint

    def test_fingerprint_depends_only_on_server_addresses(self) -> None:
        """Host, port and database change it; the user and the spelling do not."""
        base = read().quorum.fingerprint
        assert len(base) == 16
        assert read(instances=[*THREE[:2], "redis://10.0.2.11:6380"]).quorum.fingerprint != base
        assert read(instances=[*THREE[:2], "redis://10.0.2.11/1"]).quorum.fingerprint != base
        assert read(instances=[*THREE[:2], "redis://u@10.0.2.11"]).quorum.fingerprint == base

    def test_compatibility_key_has_generation_fingerprint_and_lease(self) -> None:
        """The values that rule R10 compares come from the file."""
        config = read(lease="1m", generation=7)
        assert compatibility_key(config) == QuorumCompatibilityKey(7, config.quorum.fingerprint, 60_000, "")

    def test_previous_instances_also_vote_during_quorum_change(self) -> None:
        """A server in both lists is one instance, whatever its old name. Omitted keys are unchanged."""
        five = [*THREE, "redis://10.0.3.11", "redis://10.0.4.11"]
        grown = read(generation=2, instances=five, lease="20s", previous={"instances": THREE, "lease": "10s"})
        names = tuple(instance.name for instance in grown.quorum.all_instances)
        assert quorum_voters(grown.quorum) == JointQuorum((names, names[:3]))
        assert compatibility_key(grown) == QuorumCompatibilityKey(
            2, grown.quorum.fingerprint, 20_000, read().quorum.fingerprint, 10_000
        )
        assert compatibility_key(grown).follows(compatibility_key(read()))
        assert compatibility_key(read(generation=3, instances=five, lease="20s")).follows(
            compatibility_key(grown)
        )
        assert grown.quorum.changes == ("with 10.0.3.11:6379/0, with 10.0.4.11:6379/0, lease 10s to 20s")
        longer = read(generation=2, previous={"lease": "5s"}).quorum
        assert quorum_voters(longer).lists[0] == quorum_voters(longer).lists[1]

    def test_environment_overrides_config_file(self, tmp_path: Path) -> None:
        """This covers all five variables. An empty variable counts as unset."""
        (tmp_path / "password").write_text("from the variable\n")
        environ = {
            "LEADER_CLUSTER": "test",
            "LEADER_NODE": "web-9",
            "LEADER_QUORUM": "redis://10.9.0.1  redis://10.9.0.2 redis://10.9.0.3",
            "LEADER_LEASE": "2s",
            "LEADER_PASSWORD_FILE": str(tmp_path / "password"),
        }
        config = read(environ=environ)
        assert (config.cluster, config.node.name, config.quorum.lease_ms) == ("test", "web-9", 2_000)
        assert [instance.host for instance in config.quorum.instances] == ["10.9.0.1", "10.9.0.2", "10.9.0.3"]
        assert {instance.password for instance in config.quorum.instances} == {"from the variable"}
        assert read(environ=dict.fromkeys(environ, "")) == read()

    def test_node_option_overrides_environment(self, tmp_path: Path) -> None:
        """`--node` is the most explicit choice."""
        file = tmp_path / "leader.toml"
        file.write_text('cluster = "c"\nnode.name = "f"\nquorum.instances = ["redis://10.0.0.1"]')
        assert load(str(file), {"LEADER_NODE": "e"}, node="o").node.name == "o"
        assert load(str(file), {"LEADER_NODE": "e"}).node.name == "e"
        assert load(str(file), {}).node.name == "f"
        assert load(None, {"LEADER_CONFIG": str(file)}).node.name == "f"

    def test_node_name_defaults_to_host_name(self, monkeypatch: pytest.MonkeyPatch) -> None:
        """The error for an invalid host name lists the ways to set another name."""
        monkeypatch.setattr(socket, "gethostname", lambda: "box-7.example")
        assert read("[node]").node.name == "box-7.example"
        monkeypatch.setattr(socket, "gethostname", lambda: "büro")
        message = problems("[node]")
        assert 'the host name, = "büro": must be 1 to 64 letters' in message
        assert "set node.name, LEADER_NODE or --node" in message

    def test_config_loads_from_environment_without_file(
        self, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        """This suits containers, where the default file need not exist."""
        monkeypatch.setattr("leader.config.load.DEFAULT_PATH", str(tmp_path / "leader.toml"))
        environ = {"LEADER_CLUSTER": "c", "LEADER_QUORUM": "redis://10.0.0.1", "LEADER_NODE": "n"}
        assert load(None, environ).source == "environment"
        with pytest.raises(ConfigurationError, match=r"environment: quorum\.instances: is missing"):
            load(None, {"LEADER_CLUSTER": "c"})

    def test_url_credentials_override_quorum_credentials(self, tmp_path: Path) -> None:
        """User and password are a pair, and never come from different sources."""
        (tmp_path / "password").write_text("common")
        (tmp_path / "password").chmod(0o600)
        config = read(
            instances=["redis://10.0.0.1", "redis://own:secret@10.0.0.2", "redis://:alone@10.0.0.3"],
            username="leader",
            password_file=str(tmp_path / "password"),
        )
        assert [(instance.username, instance.password) for instance in config.quorum.instances] == [
            ("leader", "common"),
            ("own", "secret"),
            ("", "alone"),
        ]
        assert "secret" not in repr(config)
        assert "common" not in repr(config)


class TestValidationErrors:
    """Each violated rule gives one message with the file, key, value and rule."""

    @pytest.mark.parametrize(
        ("toml", "message"),
        [
            ('cluster = "a b"', 'leader.toml: cluster = "a b": must be 1 to 64 letters'),
            ('cluster = ""', 'cluster = "": must be'),
            ("cluster = 3", "cluster = 3: must be 1 to 64 letters"),
            ('clutser = "x"', 'clutser = "x": no such key; did you mean "cluster"?'),
            ('[quorums]\nlease = "1s"', 'did you mean "quorum"?'),
            ("zzz = 1", "zzz = 1: no such key; valid keys are api, cluster, elections"),
            ("instances = []", "instances = …: no such key; it belongs under [quorum]"),
            ("priority = 3", "priority = 3: no such key; it belongs under [elections.default]"),
            ('[node]\nlease = "9s"', 'node.lease = "9s": no such key; it belongs under [quorum]'),
            ("node = 3", "node = 3: must be a table: [node]"),
            ('[node]\nname = ".."', 'node.name = "..": must be'),
            ('[node]\nnmae = "x"', 'node.nmae = "x": no such key; did you mean "name"?'),
            ('[elections."a/b"]', 'elections = "a/b": an election\'s name must be 1 to 64'),
            ("[elections]\nx = 3", "elections.x = 3: must be a table: [elections.x]"),
            (
                "[elections.x]\npriority = -1",
                "elections.x.priority = -1: must be a whole number from 0 to 10000",
            ),
            ("[elections.x]\npriority = true", "elections.x.priority = true: must be a whole number"),
            ("[elections.x]\npreempt = 1", "elections.x.preempt = 1: must be true or false"),
            ('[elections.x]\non_gained = "x"', 'on_gained = "x": must be a list of non-empty strings'),
            ('[elections.x]\non_gian = ["x"]', 'no such key; did you mean "on_gained"?'),
            ('[elections.x]\nhook_timeout = "1ms"', "must be from 100ms to 1h"),
            ('[fitness]\nmax_memory = "101%"', 'fitness.max_memory = "101%": must be a percentage'),
            ('[fitness]\nmax_memory = "nan%"', "must be a percentage"),
            ('[fitness]\nmax_load_per_cpu = "x"', "must be a number greater than 0"),
            ('[fitness]\nmin_free_disk = { "x" = "2%" }', "must be an absolute path"),
            ('[fitness]\nmin_free_disk = { "/\\u0000" = "2%" }', "must be an absolute path, without NUL"),
            (
                '[fitness]\ncommand = ["/fit", "\\u0000"]',
                "must be a list of non-empty strings, without",
            ),
            ('[elections.x]\non_lost = ["\\u0000"]', "must be a list of non-empty strings, without"),
            ('[api]\ngroup = "\\u0000"', "must be a non-empty string, without NUL"),
            ('[api]\nlisten = "8009"', 'api.listen = "8009": must be host and port'),
            ('[api]\nlisten = "web..example:8009"', "must be host and port"),
            (f'[api]\nlisten = "{"x" * 64}:8009"', "must be host and port"),
            ('[api]\nsocket_mode = "0888"', "must be octal permissions"),
            ("[api]\nsocket_mode = 438", "must be octal permissions in quotes"),
        ],
    )
    def test_invalid_key_or_value_outside_quorum_is_rejected(self, toml: str, message: str) -> None:
        """This covers names, types, ranges and unknown keys."""
        assert message in problems(toml)

    @pytest.mark.parametrize(
        ("quorum", "message"),
        [
            ({"lease": "500ms"}, 'leader.toml: quorum.lease = "500ms": must be from 1s to 1h'),
            ({"lease": "2h"}, 'quorum.lease = "2h": must be from 1s to 1h'),
            ({"lease": "soon"}, 'quorum.lease = "soon": must be a duration such as 500ms, 10s'),
            ({"lease": "-1s"}, 'quorum.lease = "-1s": must be'),
            ({"lease": 10}, "quorum.lease = 10: must be a duration in quotes"),
            ({"generation": 0}, "quorum.generation = 0: must be a whole number from 1"),
            ({"instances": []}, "quorum.instances = []: must list the URL of at least one"),
            ({"instances": {}}, "at least one"),
            ({"instances": "redis://h"}, "quorum.instances: must be a list"),
            ({"instances": [3]}, "quorum.instances[0]: must be a non-empty string"),
            (
                {"instances": ["10.0.0.1"]},
                "quorum.instances[0]: must begin with one of redis://",
            ),
            ({"instances": {"a b": THREE[0]}}, "quorum.instances.a b: must be 1 to 64"),
            ({"instances": [f"redis://10.0.0.{n}" for n in range(16)]}, "must be at most 15 servers"),
            (
                {"generation": 2, "previous": {"instances": THREE}},
                "quorum.previous: has the same servers",
            ),
            ({"generation": 2, "previous": {}}, "quorum.previous: has the same servers"),
            ({"previos": {}}, 'quorum.previos = …: no such key; did you mean "previous"?'),
            (
                {"previous": {"lease": "5s"}},
                "quorum.generation = 1: must be 2 or more",
            ),
            (
                {"generation": 2, "previous": {"instances": []}},
                "quorum.previous.instances = []: must list the URL",
            ),
            ({"generation": 2, "previous": {"list": THREE}}, "quorum.previous.list = …: no such key"),
            (
                {
                    "generation": 2,
                    "instances": {"a": THREE[0], "b": THREE[1], "c": THREE[2]},
                    "previous": {"instances": {"a": THREE[0], "b": THREE[1], "c": "redis://10.0.9.9"}},
                },
                'quorum.previous.instances.c = "c": must have another name',
            ),
            ({"password_file": "secret"}, "path of a file"),
            ({"password_file": "/nowhere/p"}, "must be a file that user "),
            ({"tls": {"ca_file": "/nowhere/ca"}}, 'tls.ca_file = "/nowhere/ca": must be a file'),
            ({"tls": {"cafile": "/ca"}}, 'quorum.tls.cafile = "/ca": no such key; did you mean "ca_file"?'),
            ({"instaces": THREE}, 'quorum.instaces = …: no such key; did you mean "instances"?'),
        ],
    )
    def test_invalid_quorum_key_or_value_is_rejected(self, quorum: dict[str, object], message: str) -> None:
        """This covers leases, server lists, files and quorum changes."""
        assert message in problems("", None, **quorum)

    @pytest.mark.parametrize(
        ("one", "other"),
        [
            ("redis://10.0.0.1", "redis://10.0.0.1:6379/0"),
            ("redis://10.0.0.1", "redis://user:word@10.0.0.1"),
            ("redis://localhost", "redis://127.0.0.1"),
            ("redis://10.0.0.1", "redis://10.0.0.1/2"),
            ("unix:///run/redis.sock", "unix:///run/redis.sock?db=2"),
        ],
    )
    def test_duplicate_server_is_rejected(self, one: str, other: str) -> None:
        """Rule R7: one server has one vote, regardless of spelling and database number."""
        message = problems(instances=[one, "redis://10.0.0.2", other])
        assert "quorum.instances[2]" in message
        assert "same server as quorum.instances[0]" in message

    def test_mix_of_local_and_remote_servers_is_rejected(self) -> None:
        """Rule R7: a local address is another server on each node. An all-local list is for trials."""
        message = problems(instances=["redis://10.0.0.1", "redis://127.0.0.1", "unix:///run/redis.sock"])
        assert "quorum.instances[1]" in message
        assert "quorum.instances[2]" in message
        assert "same server on every node" in message
        local = read(instances=["unix:///a", "unix:///b", "redis://127.0.0.1"])
        assert "no other machine can share this quorum" in local.notes[0]

    def test_tls_key_without_certificate_is_rejected(self, tmp_path: Path) -> None:
        """TLS files come in pairs."""
        (tmp_path / "key").touch()
        assert "must have a cert_file beside it" in problems(tls={"key_file": str(tmp_path / "key")})

    def test_empty_or_binary_password_file_is_rejected(self, tmp_path: Path) -> None:
        """Either is a mistake."""
        empty, binary = tmp_path / "empty", tmp_path / "binary"
        empty.write_text("\n")
        binary.write_bytes(b"\xff")
        assert "must hold a password, and is empty" in problems(password_file=str(empty))
        assert "must be a text file in UTF-8" in problems(password_file=str(binary))

    def test_missing_cluster_and_instances_are_reported(self) -> None:
        """These two keys have no default."""
        with pytest.raises(ConfigurationError) as refusal:
            from_document({}, "leader.toml")
        assert "leader.toml: cluster: is missing" in str(refusal.value)
        assert "leader.toml: quorum.instances: is missing" in str(refusal.value)

    def test_error_names_environment_variable_instead_of_key(self) -> None:
        """The user would not find the key in the file."""
        message = problems(
            environ={"LEADER_LEASE": "1", "LEADER_CLUSTER": "a b", "LEADER_QUORUM": "h redis://h"}
        )
        assert 'environment: LEADER_LEASE = "1": must be a duration' in message
        assert 'environment: LEADER_CLUSTER = "a b": must be 1 to 64' in message
        assert "environment: LEADER_QUORUM[0]: must begin with" in message

    def test_all_errors_are_reported_together(self) -> None:
        """Each gets one line, so that the file can be fixed in one pass."""
        message = problems('cluster = "!"\nzzz = 1\n[node]\nname = "?"', lease="1", generation=0)
        assert len(message.splitlines()) == 5

    @pytest.mark.parametrize(
        "url", ["redis://u:topsecret@", "redis://:topsecret@h:x", "rdis://u:topsecret@h"]
    )
    def test_errors_do_not_contain_passwords(self, url: str) -> None:
        """Errors end up in logs and tickets."""
        assert "topsecret" not in problems(instances=[url])
        assert "topsecret" not in problems(environ={"LEADER_QUORUM": url})
        assert "topsecret" not in problems(password="topsecret", urls=[url], url=url)


class TestFiles:
    """Files that are missing, unreadable, or not TOML."""

    def test_missing_config_suggests_setup_or_dev_mode(
        self, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        """This is the first error that a new user sees."""
        monkeypatch.setattr("leader.config.load.DEFAULT_PATH", str(tmp_path / "leader.toml"))
        with pytest.raises(ConfigurationError, match=r"leader setup.*leader agent --dev"):
            load(None, {})

    def test_explicitly_named_config_file_must_exist(self, tmp_path: Path) -> None:
        """This holds for the option and the variable, whatever else the environment sets."""
        missing = str(tmp_path / "missing.toml")
        with pytest.raises(ConfigurationError, match=r"missing\.toml is not there: write it with"):
            load(missing, {"LEADER_QUORUM": "redis://10.0.0.1"})
        with pytest.raises(ConfigurationError, match=r"missing\.toml is not there"):
            load(None, {"LEADER_CONFIG": missing})

    @pytest.mark.parametrize(
        ("content", "message"),
        [
            (b'cluster = "x\n', "line 1, column 13: illegal character"),
            (b"cluster = ", "end of document: invalid value"),
            (b"a = 1\na = 2\n", "line 2, column 6: cannot overwrite a value"),
            (b"cluster = '\xff'", "is not text in UTF-8, from byte 11 on"),
        ],
    )
    def test_syntax_error_is_one_message_with_position(
        self, tmp_path: Path, content: bytes, message: str
    ) -> None:
        """The line and column come from tomllib."""
        file = tmp_path / "leader.toml"
        file.write_bytes(content)
        with pytest.raises(ConfigurationError) as refusal:
            load(str(file), {})
        assert message in str(refusal.value)
        assert len(refusal.value.problems) == 1

    def test_directory_as_config_file_is_rejected(self, tmp_path: Path) -> None:
        """The message includes the system's error text."""
        with pytest.raises(ConfigurationError, match=r"cannot be read \(Is a directory\)"):
            load(str(tmp_path), {})


class TestNotes:
    """Settings that are allowed but unwise."""

    def test_single_instance_or_even_count_gives_note(self) -> None:
        """One is a single point of failure, and an even count adds no fault tolerance."""
        assert "no node leads while it is down" in read(instances=THREE[:1]).notes[0]
        assert "list 1 or 3" in read(instances=THREE[:2]).notes[0]
        four = [f"redis://10.0.0.{n}" for n in range(4)]
        assert "list 3 or 5" in read(instances=four).notes[0]

    def test_inline_or_world_readable_password_gives_warning(self, tmp_path: Path) -> None:
        """Other users could read either."""
        note = read(instances=["redis://:topsecret@10.0.0.1", *THREE[1:]]).notes[0]
        assert "quorum.instances[0]: holds a plain-text password" in note
        assert "topsecret" not in note
        file = tmp_path / "password"
        file.write_text("secret")
        file.chmod(0o644)
        assert (
            f"every user can read {file}; chmod o-r {file} keeps it secret"
            in read(password_file=str(file)).warnings[0]
        )
        file.chmod(0o600)
        assert read(password_file=str(file)).warnings == ()

    @pytest.mark.needs("openssl")
    def test_unused_tls_settings_give_note(self, tmp_path: Path) -> None:
        """TLS files are configured, but no instance uses TLS."""
        tls = {"ca_file": str(Authority(tmp_path).ca_file)}
        assert read(tls=tls).notes == ()
        assert "no server uses rediss://" in read(tls=tls, instances=["redis://10.0.0.1"] * 1).notes[-1]


class TestShow:
    """The effective configuration as TOML."""

    @pytest.mark.needs("openssl")
    def test_rendered_config_round_trips(self, tmp_path: Path) -> None:
        """Only the origins of the values are lost."""
        (tmp_path / "password").write_text("topsecret")
        config = read(
            """
            [elections.default]
            [elections."a.b"]
            priority = 3
            on_lost = ["/bin/lost"]
            [fitness]
            command = ["/bin/fit"]
            max_load_per_cpu = 2.5
            max_memory = "95%"
            min_free_disk = { "/" = "2.5%" }
            required_mounts = ["/srv"]
            required_processes = ["nginx"]
            [jobs]
            users = ["deploy"]
            on_trouble = ['tell "$LEADER_SUMMARY"']
            [api]
            listen = "127.0.0.1:8009"
            """,
            instances={"a": THREE[0], "b": THREE[1], "c-3": THREE[2]},
            username="leader",
            password_file=str(tmp_path / "password"),
            tls={"ca_file": str(Authority(tmp_path).ca_file)},
        )
        shown = render(config)
        again = from_document(tomllib.loads(shown), "leader.toml")
        assert again.quorum == config.quorum
        assert (again.elections, again.fitness, again.api) == (config.elections, config.fitness, config.api)
        assert again.jobs == config.jobs
        assert "topsecret" not in shown

    def test_unnamed_instances_are_shown_as_a_list(self) -> None:
        """Default names are not valid as explicit names."""
        config = read(instances=["redis://10.0.0.1", "redis://u:topsecret@10.0.0.2/3", "redis://[fd00::1]:7"])
        shown = render(config)
        assert tomllib.loads(shown)["quorum"]["instances"] == [
            "redis://10.0.0.1:6379/0",
            "redis://***@10.0.0.2:6379/3",
            "redis://[fd00::1]:7/0",
        ]
        assert "topsecret" not in shown

    def test_rendered_config_shows_origin_of_each_value(self) -> None:
        """The origin is the file, a variable, the host name or a default."""
        lines = render(read(environ={"LEADER_LEASE": "2s"})).splitlines()
        origin = {line.split(" = ")[0]: line.rpartition("# ")[2] for line in lines if " = " in line}
        assert origin["cluster"] == "leader.toml"
        assert origin["lease"] == "LEADER_LEASE"
        assert origin["generation"] == "default"
        assert origin["instances"] == "leader.toml"


def test_unreadable_password_file_error_names_user(tmp_path: Path) -> None:
    """Root can read everything, so the test switches to nobody temporarily."""
    file = tmp_path / "password"
    file.write_text("secret")
    file.chmod(0)
    user = os.geteuid()
    os.seteuid(user or NOBODY)
    reader = pwd.getpwuid(os.geteuid()).pw_name
    try:
        message = problems(password_file=str(file))
    finally:
        os.seteuid(user)
    advice = "; if that is not the agent's user, run this with sudo" if user else ""
    assert f"must be a file that user {reader} can read{advice} (Permission denied)" in message


def test_unreadable_file_error_shows_uid_of_unnamed_user(monkeypatch: pytest.MonkeyPatch) -> None:
    """Containers often run under a uid without a name."""
    monkeypatch.setattr(os, "geteuid", lambda: 4_000_000_000)
    message = problems("", None, password_file="/nowhere/p")
    assert "user 4000000000 can read" in message
