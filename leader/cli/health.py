"""`leader health`. Monitoring systems call it often, so it parses its own arguments, without typer."""

import sys

from leader.api.queries import ReadOnlyAgentClient
from leader.base.durations import SECOND_MS
from leader.cli.problems import VERDICT_TIMEOUT, wait_for_verdict
from leader.display.health import evaluate_health
from leader.errors import UsageError
from leader.guards.options import parse_arguments


def main(arguments: list[str]) -> int | None:
    """Print the health of one election, or of all; return the exit code, or None for `--help`.

    Raises:
        UsageError: the arguments, which begin with `health`, are invalid.
    """
    # `run_fast` has already run a probe. Its flags get here only with --help, or as advice for a typo.
    flags = "--live", "--ready"
    parsed = parse_arguments(arguments[1:], ("--socket", "--timeout"), flags, "`leader health --help`")
    if parsed is None:
        return None
    election, *extra = [*parsed.positionals, *parsed.command] or [""]
    if extra:
        raise UsageError(f"health takes one election, not {extra[0]!r} as well: see `leader health --help`")
    parsed.values.setdefault("--timeout", VERDICT_TIMEOUT)
    timeout_s = (parsed.milliseconds("--timeout") or 0) / SECOND_MS
    agent = ReadOnlyAgentClient(parsed.values.get("--socket") or None, timeout_s)
    verdict = wait_for_verdict(agent, election, wait_for_leaders=True, refresh=True)
    severity, output = evaluate_health(verdict, is_terminal=sys.stdout.isatty())
    print(output)
    return severity
