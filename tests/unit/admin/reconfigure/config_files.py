"""Configuration files for the tests of quorum changes."""

import tomllib

from leader.admin.reconfigure.plan import ParsedConfigFile
from leader.config.load import from_document


def config_file(layout: str) -> ParsedConfigFile:
    """Parse a file with this text after the cluster name."""
    text = f'# top\ncluster = "prod"\n{layout}'
    return ParsedConfigFile(text, from_document(tomllib.loads(text), "leader.toml"))
