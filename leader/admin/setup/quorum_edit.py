"""Edit the [quorum] section in the text of a configuration file, keeping comments and all other keys.

A *step* of a quorum change is the values of `STEP_KEYS`, which all nodes share.
"""

import tomllib
from collections.abc import Mapping
from typing import Any

from leader.admin.setup.toml_edit import replace_key
from leader.config.jobs_tables import merge_jobs_tables

STEP_KEYS = ("instances", "lease", "generation", "previous")

type QuorumStep = Mapping[str, Any]
"""The TOML values of `STEP_KEYS`. Omitted keys have their defaults."""


def read_step(text: str) -> QuorumStep:
    """Parse a configuration file's text, and return the settings that a quorum change edits.

    These include the Redis server list and the lease duration.
    """
    quorum = tomllib.loads(merge_jobs_tables(text)).get("quorum", {})
    return {key: quorum[key] for key in STEP_KEYS if key in quorum}


def write_step(text: str, step: QuorumStep) -> str:
    """Return the configuration text with its reconfigurable [quorum] settings replaced by `step`."""
    for key in STEP_KEYS:
        if read_step(text).get(key) != step.get(key):
            text = replace_key(text, ("quorum", key), step.get(key))
    return text
