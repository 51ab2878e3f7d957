"""`leader setup`: turn a machine into a cluster node, and into a Redis server if it is listed.

Each form validates, writes the missing files and starts the services, so an interrupted setup can be rerun.
"""

import os
import shutil
import sys
from getpass import getpass
from typing import Annotated

import typer

from leader.config.model import Config
from leader.errors import Refused, UsageError
from leader.instances.problems import Problem
from leader.setup import files
from leader.setup.cluster import (
    PORT,
    adopt,
    begin,
    here,
    shared,
)
from leader.setup.redis_server import own_server, runs_servers
from leader.setup.servers import SILENT, check_cluster, check_own
from leader.setup.services import (
    has_systemd_units,
    start_services,
    wait_for_server,
)

FIREWALLS = {
    "firewall-cmd": f"firewall-cmd --permanent --add-port={PORT}/tcp && firewall-cmd --reload",
    "ufw": f"ufw allow {PORT}/tcp",
}

Addresses = Annotated[
    list[str] | None,
    typer.Argument(help="The machines that run a Redis server each, or URLs of servers.", metavar="ADDRESS"),
]
Token = Annotated[bool, typer.Option("--token", help="Print the secret join token for other machines.")]
Join = Annotated[bool, typer.Option("--join", help="Join a cluster; the token is piped in or prompted for.")]


def setup(addresses: Addresses = None, token: Token = False, join: Join = False) -> None:
    """Make this machine a node of a cluster, and one of its Redis servers if it is listed.

    On the first machine, give the addresses of the 1, 3 or 5 machines that will run a Redis server, or the
    URLs of existing servers. On all others, use --join. With neither, it starts the services configured in
    /etc/leader.
    """
    if os.geteuid() != 0:
        raise Refused("setup writes to /etc and starts services: run it as root, as in `sudo leader setup`")
    if bool(addresses) + token + join > 1:
        raise UsageError("addresses, --token and --join are for different machines: give one of them")
    if token:
        print(files.token_of(shared()))
        return
    if addresses:
        begin(addresses, lambda: secret("The servers' password, if they have one: "))
    if join:
        token_text = secret("Join token (from `leader setup --token` on another node): ")
        adopt(files.files_in(token_text), check_cluster)
    start()


def secret(question: str) -> str:
    """Read a secret from the terminal without echo, or from a pipe."""
    return getpass(question) if sys.stdin.isatty() else sys.stdin.read(files.LONGEST_TOKEN).rstrip("\n")


def start() -> None:
    """Start the configured services and print the next steps."""
    config = here()
    check_own(config)
    files.let_service_read()
    own = own_server(config)
    if has_systemd_units():
        start_services(with_redis=own is not None)
        tell(config, own[0].name if own else "")
    else:
        commands = "`leader redis` and `leader agent`" if own else "`leader agent`"
        print(f"No systemd service is available: let your supervisor run {commands}.")
    if runs_servers(config) and not own:
        print(
            "No listed address is this machine's, so it runs no Redis server. If one is routed here anyway "
            "(NAT), run: systemctl enable --now leader-redis"
        )
    print("To join from other machines: `leader setup --token` here, `leader setup --join` there.")
    print("Then write each job into the crontab of all: * * * * *  leader is-leader && JOB")


def tell(config: Config, own: str) -> None:
    """Print how many Redis servers respond, after giving the local one time to start."""
    found = wait_for_server(config, own)
    problems = {name: answer for name, answer in found.items() if isinstance(answer, Problem)}
    print(f"{len(found) - len(problems)} of {len(found)} Redis servers answer.")
    for problem in problems.values():
        if problem.kind not in SILENT:
            print(f"One does not vote: {problem}")
    if silent := [name.removesuffix("/0") for name, problem in problems.items() if problem.kind in SILENT]:
        print(f"Not yet: {', '.join(silent)}. All nodes connect to the servers, never to each other.")
    if own:
        for program in filter(shutil.which, FIREWALLS):
            print(f"If a firewall is on, let the nodes in: {FIREWALLS[program]}")
