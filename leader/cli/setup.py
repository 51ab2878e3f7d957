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
from leader.instances.problems import RedisProblem
from leader.setup import files
from leader.setup.cluster import (
    PORT,
    create_cluster,
    install_files,
    load_local_config,
    shared_files,
)
from leader.setup.redis_server import find_local_server, runs_servers
from leader.setup.servers import UNREACHABLE_ERRORS, check_cluster, check_local_server
from leader.setup.services import (
    has_systemd_units,
    start_services,
    wait_for_server,
)

FIREWALLS = {
    "firewall-cmd": f"firewall-cmd --permanent --add-port={PORT}/tcp && firewall-cmd --reload",
    "ufw": f"ufw allow {PORT}/tcp",
}

AddressArguments = Annotated[
    list[str] | None,
    typer.Argument(help="The machines that run a Redis server each, or URLs of servers.", metavar="ADDRESS"),
]
TokenOption = Annotated[bool, typer.Option("--token", help="Print the secret join token for other machines.")]
JoinOption = Annotated[
    bool, typer.Option("--join", help="Join a cluster; the token is piped in or prompted for.")
]


def setup(addresses: AddressArguments = None, token: TokenOption = False, join: JoinOption = False) -> None:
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
        print(files.encode_token(shared_files()))
        return
    if addresses:
        create_cluster(addresses, lambda: read_secret("The servers' password, if they have one: "))
    if join:
        token_text = read_secret("Join token (from `leader setup --token` on another node): ")
        install_files(files.decode_token(token_text), check_cluster)
    start()


def read_secret(prompt: str) -> str:
    """Read a secret from the terminal without echo, or from a pipe."""
    return getpass(prompt) if sys.stdin.isatty() else sys.stdin.read(files.MAX_TOKEN_BYTES).rstrip("\n")


def start() -> None:
    """Start the configured services and print the next steps."""
    config = load_local_config()
    check_local_server(config)
    files.grant_service_access()
    own = find_local_server(config)
    if has_systemd_units():
        start_services(with_redis=own is not None)
        print_server_status(config, own[0].name if own else "")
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


def print_server_status(config: Config, own: str) -> None:
    """Print how many Redis servers respond, after giving the local one time to start."""
    found = wait_for_server(config, own)
    problems = {name: result for name, result in found.items() if isinstance(result, RedisProblem)}
    print(f"{len(found) - len(problems)} of {len(found)} Redis servers answer.")
    for problem in problems.values():
        if problem.kind not in UNREACHABLE_ERRORS:
            print(f"One does not vote: {problem}")
    if unreachable := [
        name.removesuffix("/0") for name, problem in problems.items() if problem.kind in UNREACHABLE_ERRORS
    ]:
        print(f"Not yet: {', '.join(unreachable)}. All nodes connect to the servers, never to each other.")
    if own:
        for program in filter(shutil.which, FIREWALLS):
            print(f"If a firewall is on, let the nodes in: {FIREWALLS[program]}")
