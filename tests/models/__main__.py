"""Search one model, and print the steps to a violation or a goal."""

import argparse
import sys

from tests.models.spin import SearchError, Verdict, search, shortest_trace


def parse_define(argument: str) -> tuple[str, str]:
    """Split NAME=VALUE."""
    name, _, value = argument.partition("=")
    if not (name and value):
        raise argparse.ArgumentTypeError(f"{argument} is not of the form NAME=VALUE")
    return name, value


def main() -> int:
    """Run the search, and return 1 if the property is violated, or 2 if there is no verdict."""
    parser = argparse.ArgumentParser(prog="python -m tests.models", description=__doc__)
    parser.add_argument("model", choices=["lease", "claims"])
    parser.add_argument(
        "defines",
        nargs="*",
        type=parse_define,
        metavar="NAME=VALUE",
        help="a bound, WITHOUT=rule or GOAL=goal",
    )
    arguments = parser.parse_args()
    defines = dict(arguments.defines)
    try:
        result = search(arguments.model, defines)
        if result.verdict is not Verdict.HOLDS:
            sys.stdout.write(shortest_trace(arguments.model, defines))
    except SearchError as error:
        sys.stderr.write(f"{error}\n")
        return 2
    sys.stdout.write(f"{result.verdict.value} ({result.states:,} states searched)\n")
    return int(result.verdict is Verdict.VIOLATED)


if __name__ == "__main__":
    sys.exit(main())
