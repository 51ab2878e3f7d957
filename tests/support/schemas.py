"""The manual's schemas for `--json` output."""

import json
from pathlib import Path
from typing import Any

import jsonschema

from tests.support.node import PROJECT

SCHEMAS: dict[str, dict[str, Any]] = {
    file.stem: json.loads(file.read_text()) for file in Path(PROJECT, "leader/manual/schemas").glob("*.json")
}
"""The schemas by command name."""


def check(document: object, command: str, part: str = "") -> None:
    """Validate a document against a command's schema, or against one of its definitions."""
    schema = SCHEMAS[command]
    if part:
        schema = {"$ref": f"#/$defs/{part}", "$defs": schema["$defs"]}
    jsonschema.validate(document, schema)
