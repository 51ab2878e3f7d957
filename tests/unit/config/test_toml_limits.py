"""Absurd configuration files are refused with their cause."""

from pathlib import Path

import pytest

from leader.config.load import load
from leader.errors import ConfigurationError

QUORUM = '[quorum]\ninstances = ["redis://10.0.0.11"]\n'
DEEP, LARGE = "is nested too deeply", "has a number that is too large"
CASES = {
    "dotted key": ("a" + ".a" * 2000 + " = 1", DEEP),
    "quoted key": ("a" + """ . "b\\"" . 'c'""" * 1000 + " = 1", DEEP),
    "table name": ("[a" + ".a" * 2000 + "]", DEEP),
    "inline tables": ("lease = " + ("{a" + ".a" * 50 + " = ") * 50 + "1" + "}" * 50, DEEP),
    "decimal number": ("generation = " + "9" * 5000, LARGE),
    "hexadecimal number": ("generation = [0x" + "f" * 5000 + "]", LARGE),
    "number beyond a float": ("[fitness]\nmax_load_per_cpu = " + "9" * 400, LARGE),
    "number in a second jobs table": ("[jobs]\n[jobs]\nusers = " + "9" * 5000, LARGE),
}


@pytest.mark.parametrize(("text", "cause"), CASES.values(), ids=list(CASES))
def test_absurd_configuration_is_refused_with_its_cause(tmp_path: Path, text: str, cause: str) -> None:
    """No other exception escapes."""
    file = tmp_path / "leader.toml"
    file.write_text(f'cluster = "c"\n{QUORUM}{text}\n')
    with pytest.raises(ConfigurationError, match=cause):
        load(str(file), {}, node="a")


def test_dots_in_comments_and_addresses_are_accepted(tmp_path: Path) -> None:
    """A row of dots is no key, and neither is a long list of addresses."""
    file = tmp_path / "leader.toml"
    file.write_text(f'# {"." * 200}\n# {"10.0.0.1 " * 100}\ncluster = "c"\n{QUORUM}')
    assert load(str(file), {}, node="a").cluster == "c"
