"""A key's one declaration gives its parser, default, documentation and line in `leader config show`."""

import tomllib
from typing import Any

from leader.base.immutable import immutable
from leader.config.declaration import FLAG, SHORT_DURATION, ConfigKeyDoc, declared_keys, key
from leader.config.load import from_document
from leader.config.model import HealthCheckConfig
from leader.config.show import render
from leader.config.table import ConfigDiagnostics, TomlTableReader

MINIMAL = {"cluster": "prod", "node": {"name": "web-1"}, "quorum": {"instances": ["redis://10.0.0.1"]}}


@immutable
class RetrySection:
    """A section with two keys, and a field that is no key."""

    label: str = ""
    enabled: bool = key(FLAG, False, "Whether to retry.", variable="LEADER_RETRY")
    delay_ms: int = key(SHORT_DURATION, 2_000, "The delay.", is_on=True)


def read(defaults: RetrySection, values: dict[str, object], **environ: str) -> tuple[RetrySection, list[str]]:
    """Return the section and the errors for a table with these values."""
    diagnostics = ConfigDiagnostics("file", environ)
    return TomlTableReader(diagnostics, "retry", values).read(defaults), diagnostics.problems


def shown(toml: str = "") -> dict[str, Any]:
    """Return the parsed output of `leader config show` for a minimal file with these tables."""
    return tomllib.loads(render(from_document(MINIMAL | tomllib.loads(toml), "file")))


def test_documentation_follows_from_the_declaration() -> None:
    """The name lacks the unit, the default is TOML, and a flag's example is its other value."""
    assert [each.doc for each in declared_keys(RetrySection).values()] == [
        ConfigKeyDoc("enabled", "true or false", "false", "Whether to retry.", "true", False, "LEADER_RETRY"),
        ConfigKeyDoc("delay", "a duration from 100ms to 1h", '"2s"', "The delay.", "", True),
    ]


def test_section_is_read_from_the_table_and_the_environment() -> None:
    """The variable overrides the table, and a field that is no key keeps its value."""
    values = {"enabled": False, "delay": "3s"}
    assert read(RetrySection("a"), values, LEADER_RETRY="yes") == (RetrySection("a", True, 3_000), [])


def test_missing_key_gets_the_callers_default() -> None:
    """Some defaults depend on the lease."""
    assert read(RetrySection(delay_ms=7_000), {}) == (RetrySection(delay_ms=7_000), [])


def test_invalid_value_and_undeclared_key_are_both_reported() -> None:
    """A field without a declaration cannot be set in the file."""
    assert read(RetrySection(), {"delay": "2h", "label": "x"})[1] == [
        'file: retry.delay = "2h": must be from 100ms to 1h',
        'file: retry.label = "x": no such key; valid keys are delay, enabled',
    ]


def test_key_that_was_taken_is_not_read_again() -> None:
    """`read_quorum` takes some keys first, and their errors must appear once."""
    diagnostics = ConfigDiagnostics("file", {})
    table = TomlTableReader(diagnostics, "retry", {"delay": "2h", "enabled": True})
    delay_ms = table.take_declared(declared_keys(RetrySection)["delay"], 500)
    assert table.take_remaining(RetrySection(delay_ms=delay_ms)) == RetrySection("", True, 500)
    assert len(diagnostics.problems) == 1


def test_sections_do_not_share_a_default_table() -> None:
    """A dictionary is mutable."""
    assert HealthCheckConfig().min_free_disk_percent is not HealthCheckConfig().min_free_disk_percent


def test_show_omits_unset_keys_and_those_without_effect() -> None:
    """Nobody preempts and there are no hooks, so their delay and timeout are left out."""
    assert shown() == {
        "cluster": "prod",
        "node": {"name": "web-1"},
        "quorum": {"lease": "10s", "generation": 1, "instances": ["redis://10.0.0.1:6379/0"]},
        "elections": {"default": {"priority": 100, "preempt": False, "follow_cron": True}},
        "api": {"group": "leader", "socket_mode": "0666"},
    }


def test_show_lists_the_delay_and_hooks_of_an_election_that_uses_them() -> None:
    """One kind of hook is enough to show both, and their timeout."""
    elections = shown('elections = { a.preempt = true, b.on_gained = ["up"], c.on_lost = ["down"] }')[
        "elections"
    ]
    assert elections["a"]["preempt_delay"] == "30s"
    assert [elections["b"][name] for name in ("on_gained", "on_lost", "hook_timeout")] == [["up"], [], "10s"]
    assert [elections["c"][name] for name in ("on_gained", "on_lost", "hook_timeout")] == [
        [],
        ["down"],
        "10s",
    ]


def test_show_lists_a_limit_of_zero() -> None:
    """Zero differs from the default, which is no limit."""
    expected = {"interval": "10s", "timeout": "5s", "rise": 2, "fall": 3, "max_memory": "0%"}
    assert shown('fitness.max_memory = "0%"')["fitness"] == expected


def test_show_lists_all_jobs_keys_if_one_is_set() -> None:
    """They must be the same on all nodes, so the reader compares each."""
    expected = {"users": ["deploy"], "on_trouble": [], "keep_output": False, "log_output": False}
    assert shown('jobs.users = ["deploy"]')["jobs"] == expected


def test_show_begins_the_quorum_with_its_shared_settings() -> None:
    """The login follows, since it may differ between nodes."""
    quorum = shown('quorum = { instances = ["redis://10.0.0.1"], username = "agent" }')["quorum"]
    assert list(quorum) == ["lease", "generation", "username", "instances"]
