"""The text of `leader --help`: a crontab example, and the commands grouped by task."""

from leader.cli import COMMAND_GROUPS
from leader.manual.tree import CliCommandSpec

INTRODUCTION = """\
Usage: leader COMMAND [ARGS]...

{summary}
To run a cron job on just one of several machines, put this in each crontab:

    * * * * * leader is-leader && /usr/local/bin/refresh-cache

Each run starts once, even during a failover. For exit codes, output and
retries, put the lines below SHELL=/usr/bin/leader-once instead.

Options:
  --version   Print the version.
  -h, --help  Show this message. `leader COMMAND --help` explains a command.

Commands:"""


def render_overview(tree: CliCommandSpec) -> dict[str, str]:
    """Return the file that `leader --help` prints, so that it need not import every command."""
    lines = [INTRODUCTION.format(summary=tree.summary)]
    for title, commands in COMMAND_GROUPS.items():
        lines += "", title, *(f"  {name:<10} {summary}" for name, (_, summary) in commands.items())
    return {"help.txt": "\n".join(lines) + "\n"}
