"""Search the Promela models in this directory with Spin."""

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

MODEL_DIRECTORY = Path(__file__).parent
MAX_MEMORY_MB = 2000
MAX_DEPTH = 1000
# A breadth-first search finds a shortest trace. Partial order reduction needs local variables.
COMPILER_OPTIONS = ("-w", "-DBFS", "-DSAFETY", "-DNOREDUCE")
INCOMPLETE_SEARCH = re.compile(r"max search depth too small|MEMLIM|out of memory|Search not completed")

Defines = Mapping[str, int | str]
"""Values for a model's macros: its bounds, a rule to remove as `WITHOUT`, or a `GOAL`."""


class SearchError(Exception):
    """The model is invalid, or the search ended without a verdict."""


class Verdict(Enum):
    """The outcome of a search."""

    HOLDS = "the property holds in all reachable states"
    VIOLATED = "the property is violated"
    GOAL_REACHED = "the goal is reached"


@dataclass(frozen=True)
class SearchResult:
    """A search's verdict, its number of states, and the steps to a violation or a goal."""

    verdict: Verdict
    states: int
    trace: str


def declared_names(model: str, kind: str) -> list[str]:
    """Return the names of a model's "Rules" or "Goals"."""
    source = (MODEL_DIRECTORY / f"{model}.pml").read_text()
    (declaration,) = re.findall(rf"/\* {kind}\..*?mtype = \{{(.*?)\}};", source, re.DOTALL)
    return re.findall(r"^  (\w+)", declaration, re.MULTILINE)


def search(
    model: str, defines: Defines, *, max_memory_mb: int = MAX_MEMORY_MB, max_depth: int = MAX_DEPTH
) -> SearchResult:
    """Search a model's states until an assertion fails or all were visited.

    Raises:
        SearchError: a limit was reached first, or the model is invalid.
    """
    macros = [f"-D{name}={value}" for name, value in defines.items()]
    # A search that is expected to stop early takes less time than the optimization would.
    optimization = "-O0" if defines.keys() & {"WITHOUT", "GOAL"} else "-O2"
    with tempfile.TemporaryDirectory(prefix="leader-model-") as directory:
        # Spin writes its files into the working directory and beside the model.
        for source in MODEL_DIRECTORY.glob("*.pml"):
            copy = shutil.copy(source, directory)
            # If the model and its trail are from the same second, Spin begins the trace with a warning.
            os.utime(copy, (0, 0))
        _run(directory, "spin", *macros, "-a", f"{model}.pml")
        _run(
            directory,
            "gcc",
            optimization,
            *COMPILER_OPTIONS,
            f"-DMEMLIM={max_memory_mb}",
            "pan.c",
            "-o",
            "pan",
        )
        report = _run(directory, "./pan", "-n", "-w22", f"-m{max_depth}")
        verdict = _parse_verdict(report)
        (states,) = re.findall(r"(\S+) states, stored", report)
        trace = (
            "" if verdict is Verdict.HOLDS else _run(directory, "spin", *macros, "-t", "-T", f"{model}.pml")
        )
    return SearchResult(verdict, int(float(states)), trace.partition("spin: ")[0])


def shortest_trace(model: str, defines: Defines) -> str:
    """Return the steps to a violation or a goal, in which each server keeps its number."""
    return search(model, {**defines, "SORT_SERVERS": 0}).trace


def _run(directory: str, *command: str) -> str:
    result = subprocess.run(
        command, cwd=directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )
    if result.returncode != 0:
        raise SearchError(f"{command[0]} exited with status {result.returncode}:\n{result.stdout}")
    return result.stdout


def _parse_verdict(report: str) -> Verdict:
    failure = re.search(r"assertion violated (.*)", report)
    # Spin reports an invalid array index as a failed assertion too, but that is a defect of the model.
    if failure and "invalid array index" not in failure[1]:
        return Verdict.GOAL_REACHED if "is_goal_reached" in failure[1] else Verdict.VIOLATED
    # A search that reached a limit also reports no errors.
    if INCOMPLETE_SEARCH.search(report) or "errors: 0" not in report:
        raise SearchError(f"the search is incomplete:\n{report}")
    return Verdict.HOLDS
