"""A disposable copy of the project, in which the tests run with probes or with a bug."""

import json
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

# A bug in a guard can signal the wrong process, or leave its children behind. In a PID namespace it sees only
# the tests' processes, which all end with it. The shell stays as process 1, and collects the orphans.
ISOLATED = ("unshare", "--pid", "--fork", "--mount-proc", "--kill-child", "sh", "-c", '"$@"; exit', "sh")
LIMITED_MEMORY = ("prlimit", f"--data={4 << 30}")
"""For a bug that appends to a list forever."""
PLUGIN = ("-p", "tests.mutation.plugin")


class Failure(NamedTuple):
    """A test that has failed, or that was running when the time was up."""

    test: str
    is_timeout: bool


def git(directory: Path, *arguments: str, **variables: str) -> str:
    """Run git, and return its output."""
    command = ["git", "-C", directory, *arguments]
    return subprocess.check_output(command, env=os.environ | variables, text=True).strip()


def snapshot(project: Path) -> str:
    """Store the project's files as a git tree, with all uncommitted changes, and return its ID."""
    with tempfile.TemporaryDirectory() as directory:
        git(project, "add", "--all", GIT_INDEX_FILE=f"{directory}/index")
        return git(project, "write-tree", GIT_INDEX_FILE=f"{directory}/index")


def added_lines(project: Path, commit: str, tree: str) -> Iterator[tuple[str, int]]:
    """Yield the file and number of each line that `tree` has added or changed since `commit`."""
    path = ""
    for line in git(project, "diff-tree", "-p", "-U0", "--find-renames", commit, tree).split("\n"):
        if line.startswith("+++ b/"):
            path = line.removeprefix("+++ b/")
        elif hunk := re.match(r"@@ \S+ \+(\d+)(?:,(\d+))? @@", line):
            first, count = int(hunk[1]), int(hunk[2] or 1)
            yield from ((path, number) for number in range(first, first + count))


class Checkout:
    """A clone with its own virtual environment. Some tests need the project's history."""

    def __init__(self, project: Path) -> None:
        self._project = project
        self.path = project / "build/mutate"

    def create(self, tree: str) -> None:
        """Replace the clone by one with these files."""
        shutil.rmtree(self.path, ignore_errors=True)
        git(self._project, "clone", "--quiet", "--shared", ".", str(self.path))
        git(self.path, "read-tree", "-u", "--reset", tree)
        (self.path / "build").mkdir()
        (self.path / "build/servers").symlink_to(self._project / "build/servers")
        subprocess.run(["make", "--silent", "venv"], cwd=self.path, check=True)

    def record_probes(self, stage: str, directory: Path) -> None:
        """Run a stage. A test may fail because of the probes, for example if it lists imported modules."""
        options = f"TESTS={' '.join(PLUGIN)} --record-probes={directory} --tb=no -rN"
        command = [*ISOLATED, "make", "--silent", "test", f"STAGE={stage}", options]
        subprocess.run(command, cwd=self.path, check=False)

    def first_failure(self, tests: Sequence[str], timeout_s: float) -> Failure | None:
        """Run tests in this order, and return the first that fails or hangs."""
        listed = self.path / "build/tests.json"
        listed.write_text(json.dumps(tests))
        listed.with_suffix(".current").write_text(tests[0])  # in case the collection fails
        files = dict.fromkeys(test.partition("::")[0] for test in tests)
        pytest = [
            ".venv/bin/python",
            "-m",
            "pytest",
            *PLUGIN,
            f"--test-list={listed}",
            "-x",
            "-m",
            "",
            *files,
        ]
        try:
            command = [*ISOLATED, *LIMITED_MEMORY, *pytest]
            subprocess.run(command, cwd=self.path, capture_output=True, timeout=timeout_s, check=True)
        except (subprocess.TimeoutExpired, subprocess.CalledProcessError) as error:
            is_timeout = isinstance(error, subprocess.TimeoutExpired)
            return Failure(listed.with_suffix(".current").read_text(), is_timeout)
        return None
