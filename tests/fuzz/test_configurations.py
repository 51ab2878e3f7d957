"""Fuzz configuration files and environments: loading returns a configuration or readable errors."""

import tomllib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from leader.config.load import load
from leader.config.show import render
from leader.errors import ConfigurationError

LINES = st.sampled_from(
    [
        'cluster = "prod"', "cluster = 3", "[node]", 'name = "a b"', "[quorum]", 'instances = ["redis://h"]',
        "instances = {}", 'instances = { a = "redis://h", b = 3 }', 'lease = "10s"', 'lease = "9" ',
        "generation = 0",
        "[quorum.previous]", "[elections.default]", '[elections."../x"]', '[elections."\\u001b[31m"]',
        "priority = -1", "priority = 99999999999999999999", "[fitness]", "max_load_per_cpu = nan",
        'min_free_disk = { "/" = "200%" }', "[api]", 'listen = "[::1]:0"', 'socket_mode = "999"',
        "x = 1979-05-27",
        'on_gained = ["\\u0000"]', "tls = { ca_file = 3 }", 'password_file = "/nowhere"',
        'password_file = "/"',
    ]
)  # fmt: skip
VALUES = st.text(max_size=20) | st.sampled_from(
    [
        "redis://:pw@h:99999",
        "redis://[::1",
        "unix://",
        "redis://h redis://i",
        "10s",
        "\x1b[31m",
        "/dev/null",
        "\udcff",
    ]
)
VARIABLES = ["LEADER_CLUSTER", "LEADER_NODE", "LEADER_QUORUM", "LEADER_LEASE", "LEADER_PASSWORD_FILE"]


@pytest.fixture(scope="module")
def file(tmp_path_factory: pytest.TempPathFactory) -> str:
    """The configuration path that each generated example overwrites."""
    return str(tmp_path_factory.mktemp("fuzz") / "leader.toml")


@given(
    st.lists(LINES | st.text(max_size=12), max_size=9), st.dictionaries(st.sampled_from(VARIABLES), VALUES)
)
def test_arbitrary_file_and_environment_load_or_raise_configuration_error(
    file: str, lines: list[str], environ: dict[str, str]
) -> None:
    """A loaded configuration renders as TOML, and each error message is one printable line."""
    with open(file, "w", encoding="utf-8", errors="surrogateescape") as written:  # noqa: PTH123 - a str path
        written.write("\n".join(line.encode("utf-8", "replace").decode() for line in lines))
    try:
        config = load(file, environ)
    except ConfigurationError as error:
        messages = error.problems
    else:
        messages = (tomllib.loads(render(config))["cluster"],)
    assert messages
    assert all(message.isprintable() for message in messages)


@given(st.binary(max_size=60))
def test_arbitrary_bytes_raise_configuration_error(file: str, data: bytes) -> None:
    """This covers files that are not text or not TOML."""
    with open(file, "wb") as written:  # noqa: PTH123 - a str path
        written.write(data)
    with pytest.raises(ConfigurationError):
        load(file, {})


@pytest.mark.parametrize(("char", "escape"), [("\xa0", r"\u00a0"), ("\u200d", r"\u200d"), ("\r", r"\r")])
def test_configuration_error_escapes_invisible_characters(tmp_path, char, escape):
    """Otherwise a name that was pasted from a web page would look correct."""
    (path := tmp_path / "leader.toml").touch()
    with pytest.raises(ConfigurationError) as caught:
        load(str(path), {"LEADER_CLUSTER": f"my{char}shop"})
    assert f'"my{escape}shop"' in caught.value.problems[0]
