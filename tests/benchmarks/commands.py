"""Wall time of interactive commands on a pseudo-terminal, relative to the bare interpreter.

    python -m tests.benchmarks.commands [--quick]

The package is installed from a wheel, and the cluster has run five jobs. The commands run in rotation with
`python -c pass`.
"""

import argparse
import errno
import os
import pty
import subprocess
import sys
import sysconfig
import tempfile
import termios
from pathlib import Path
from statistics import median

from leader.base.clock import now_ns
from tests.benchmarks.own import own_cluster
from tests.benchmarks.rows import OWN, Figure, latency_figures, report_row
from tests.e2e.installed import install

BASELINE = "python -c pass"
ARGUMENTS = (
    *("status", "jobs", "jobs job0", "history", "wait", "resume", "job enable job0", "job clear job0"),
    *("config check", "config show", "--help", "--version", "status --help", "health"),
)
COMMANDS = tuple(f"leader {arguments}" for arguments in ARGUMENTS)
TERMINAL_SIZE = (40, 120)
JOBS = 5


def main() -> int:
    """Run the benchmark, which has no goal."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--quick", action="store_true")
    runs = 3 if parser.parse_args().quick else 30
    with tempfile.TemporaryDirectory(prefix="lb-") as directory, own_cluster(10, 3, 3) as (cluster, _):
        environment = {
            "PATH": f"{install_with_dependencies(Path(directory))}:{os.defpath}",
            "LEADER_SOCKET": str(cluster.wait_for_leader().socket_path),
            "LEADER_CONFIG": str(cluster.directory / "leader.toml"),
            "TERM": "xterm-256color",
            "LANG": "C.UTF-8",
        }
        for number in range(JOBS):
            subprocess.run(["leader-once", "-c", f"LEADER_JOB=job{number} true"], env=environment, check=True)
        _warm_up, *rounds = (
            {command: time_on_terminal_ms(command, environment) for command in (BASELINE, *COMMANDS)}
            for _ in range(runs + 1)
        )
    baseline_ms = median(each[BASELINE] for each in rounds)
    for command in COMMANDS:
        times = [each[command] for each in rounds]
        ratio = Figure("ratio", median(times) / baseline_ms, "times bare Python")
        report_row(command, OWN, [*latency_figures(times), ratio], "on a pseudo-terminal")
    return 0


def install_with_dependencies(directory: Path) -> Path:
    """Install the wheel with access to this environment's libraries, and return its `bin` directory.

    This environment's own `.pth` files are not run there; they would slow the baseline down.
    """
    programs = install(directory)
    (packages,) = programs.parent.glob("lib/python*/site-packages")
    (packages / "dependencies.pth").write_text(f"{sysconfig.get_path('purelib')}\n")
    return programs


def time_on_terminal_ms(command: str, environment: dict[str, str]) -> float:
    """Time a command until it has exited and all of its output is read."""
    master, tty = pty.openpty()
    termios.tcsetwinsize(tty, TERMINAL_SIZE)
    output = b""
    start = now_ns()
    with subprocess.Popen(command.split(), env=environment, stdin=tty, stdout=tty, stderr=tty) as process:
        os.close(tty)
        try:
            while chunk := os.read(master, 65_536):
                output += chunk
        except OSError as error:
            if error.errno != errno.EIO:  # end of file on a pseudo-terminal
                raise
    elapsed_ms = (now_ns() - start) / 1e6
    os.close(master)
    assert process.returncode == 0, (command, output)
    return elapsed_ms


if __name__ == "__main__":
    sys.exit(main())
