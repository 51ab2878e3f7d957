"""The doctor's finding codes, collected from the code of its rules and not from their docstrings."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import leader
from leader.agent.counters import INCIDENTS
from leader.model.inventory import NOT_RELOADED, PERSONAL_UNGUARDED, SHELL_OVERRIDDEN, SOCKET_DENIED
from leader.redis_client.error_replies import RedisFailureKind

_PACKAGE = Path(leader.__file__).parent
_CODE = re.compile(r"(?:agent|configuration|crontab|host|instance|leader-cron|node|safeguard)-[a-z-]*[a-z]")
_COMMAND_RULES = ("doctor.py", "crontab_files.py", "cron/warning_rules.py")
_PUBLISHED_BY_THE_AGENT = (NOT_RELOADED, PERSONAL_UNGUARDED, SHELL_OVERRIDDEN, SOCKET_DENIED)


def finding_codes() -> set[str]:
    """Return every code that `leader doctor` can print."""
    rules = [*_PACKAGE.glob("doctor/**/*.py"), *(_PACKAGE / "cli" / name for name in _COMMAND_RULES)]
    return {
        *(*_literal_codes(file) for file in rules),
        *(f"instance-{kind}" for kind in RedisFailureKind),
        *(f"agent-{kind}" for kind in INCIDENTS),
        *_PUBLISHED_BY_THE_AGENT,
    }


def _literal_codes(file: Path) -> Iterator[str]:
    for node in ast.walk(ast.parse(file.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and _CODE.fullmatch(node.value):
            yield node.value
