"""A Flask application with a command that runs on the leader and exits silently on followers.

Run from every node's crontab: flask --app examples/flask/app.py report NAME…
"""

import sys
from collections.abc import Callable
from contextlib import ExitStack
from functools import wraps

import click
from flask import Flask

import leader

STOPPED = 75
app = Flask(__name__)


def leader_only(command: Callable[..., None]) -> Callable[..., None]:
    """Wrap a command so that it runs only on the leader, and receives the leadership.

    It exits 75 if the leadership was lost before the work was done, as `leader run` does.
    """

    @wraps(command)
    def guarded(*words: object, **options: object) -> None:
        try:
            with ExitStack() as stack:
                try:
                    lead = stack.enter_context(leader.Client().run_while_leader(timeout=0))
                except TimeoutError:  # another node leads, so exit silently
                    return
                command(lead, *words, **options)
        except leader.LeadershipLost as error:
            click.echo(f"stopped: {error}", err=True)
            sys.exit(STOPPED)
        except leader.LeaderError as error:
            click.echo(error, err=True)
            sys.exit(error.exit_code)

    return guarded


@app.cli.command()
@click.argument("names", nargs=-1)
@leader_only
def report(lead: leader.Leading, names: tuple[str, ...]) -> None:
    """Write the reports in order, stopping when leadership is lost."""
    for name in names:
        if lead.lost.is_set():
            return
        click.echo(f"{lead.node} writes {name} with term {lead.term}")
