"""The documented configuration keys and defaults match those that the loader uses."""

import re
import tomllib
from dataclasses import replace
from typing import Any

import pytest

from leader.config.keys import SECTIONS, ConfigKeyDoc, ConfigSectionDoc
from leader.config.load import from_document
from leader.config.model import Config
from leader.errors import ConfigurationError

GOOD: dict[str, Any] = {"cluster": "main", "quorum": {"instances": ["redis://10.0.0.11"], "generation": 2}}
KEYS_WITH_PROSE_DEFAULT = {
    *("cluster", "node.name", "quorum.instances", "quorum.username", "quorum.password_file"),
    *("quorum.tls.ca_file", "quorum.tls.cert_file", "quorum.tls.key_file", "quorum.tls.pinned_file"),
    *("quorum.previous.instances", "quorum.previous.lease", "elections.default.preempt_delay"),
    *("fitness.max_load_per_cpu", "fitness.max_memory", "watchdog.safety_margin", "api.listen"),
}
"""Keys without a default, or whose default is not a constant."""


def with_key(section: str, key: str, value: object) -> dict[str, Any]:
    """Return a valid configuration document with this key added."""
    document: dict[str, Any] = {**GOOD, "quorum": dict(GOOD["quorum"])}
    table = document
    for name in filter(None, section.split(".")):
        table = table.setdefault(name, {})
    table[key] = value
    return document


def accepted_keys(section: str) -> set[str]:
    """Return the keys that the loader accepts in a table, from its error for an unknown key."""
    with pytest.raises(ConfigurationError) as refusal:
        from_document(with_key(section, "zzzz", 1), "test")
    told = (
        re.search(r"zzzz = 1: no such key; valid keys are (.*)", problem)
        for problem in refusal.value.problems
    )
    (found,) = filter(None, told)
    return set(found[1].split(", "))


@pytest.mark.parametrize("section", SECTIONS, ids=lambda section: section.name or "outermost")
def test_documented_keys_match_keys_accepted_by_loader(section: ConfigSectionDoc) -> None:
    """A new key must be documented."""
    within = {one.name.rpartition(".")[2] for one in SECTIONS if one.name.rpartition(".")[0] == section.name}
    tables = (within - {"", "default"}) | ({"elections"} if not section.name else set())
    assert {key.name for key in section.keys} | tables == accepted_keys(section.name)


def effective(config: Config) -> Config:
    """Return the configuration's values without their origins."""
    return replace(config, origins={}, notes=())


def value_of(default: str) -> object:
    """Parse a documented default as TOML, or return None if it is prose."""
    try:
        return tomllib.loads(f"x = {default}")["x"]
    except tomllib.TOMLDecodeError:
        return None


@pytest.mark.parametrize(
    ("section", "key"),
    [(section.name, key) for section in SECTIONS for key in section.keys],
    ids=lambda one: one.name if isinstance(one, ConfigKeyDoc) else one,
)
def test_setting_documented_default_changes_nothing(section: str, key: ConfigKeyDoc) -> None:
    """The documented default is the value that applies without the key."""
    value = value_of(key.default)
    if value is None:
        assert f"{section}.{key.name}".lstrip(".") in KEYS_WITH_PROSE_DEFAULT
        return
    if key.name == "generation":
        assert (
            from_document({**GOOD, "quorum": {"instances": ["redis://10.0.0.11"]}}, "").quorum.generation == 1
        )
        return
    written = from_document(with_key(section, key.name, value), "test")
    assert effective(written) == effective(from_document(GOOD, "test"))
