"""`leader setup`: from a bare machine to a node of a cluster, and to one of its Redis servers.

Each form checks what it can, then writes what is missing, then starts what the files say. So a call that was
cut short is repeated, and goes on.
"""

import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Sequence
from getpass import getpass
from time import sleep
from typing import Annotated

import typer

from leader.cli.redis import own_server, runs_servers
from leader.clock import now_ns
from leader.config.address import parse_address
from leader.config.load import from_document, load
from leader.config.model import Config, InstanceConfig
from leader.errors import ConfigurationError, Refused, UsageError
from leader.instances.problems import Problem
from leader.setup import files
from leader.setup.servers import SILENT, ask, check_cluster, check_own, check_unused, check_voters

COUNTS = (1, 3, 5)
PORT = 7380
USER = "agent"
HERE = f"{files.FOLDER}/{files.CONFIGURATION}"
SYSTEMD = ("/run/systemd/system", "/usr/lib/systemd/system/leader-redis.service")
STARTS_WITHIN_NS, PAUSE_S = 10_000_000_000, 0.2
FIREWALLS = {
    "firewall-cmd": f"firewall-cmd --permanent --add-port={PORT}/tcp && firewall-cmd --reload",
    "ufw": f"ufw allow {PORT}/tcp",
}

Addresses = Annotated[
    list[str] | None,
    typer.Argument(help="The machines that run a Redis server each, or URLs of servers.", metavar="ADDRESS"),
]
Token = Annotated[bool, typer.Option("--token", help="Print the secret that other machines join with.")]
Join = Annotated[bool, typer.Option("--join", help="Join, with a token that is piped in or asked for.")]


def setup(addresses: Addresses = None, token: Token = False, join: Join = False) -> None:
    """Make this machine a node of a cluster, and one of its Redis servers if it is listed.

    The first machine is told the addresses of the 1, 3 or 5 that run a server each, or the URLs of servers
    that are there. All others --join. Without either, it starts what /etc/leader says.
    """
    if os.geteuid() != 0:
        raise Refused("setup writes to /etc and starts services: run it as root, as in `sudo leader setup`")
    if bool(addresses) + token + join > 1:
        raise UsageError("addresses, --token and --join are for different machines: give one of them")
    if token:
        print(files.token_of(shared()))
        return
    if addresses:
        begin(addresses)
    if join:
        token_text = secret("What `leader setup --token` prints on another node: ")
        adopt(files.files_in(token_text), check_cluster)
    start()


def secret(question: str) -> str:
    """What is typed unseen, or piped in."""
    return getpass(question) if sys.stdin.isatty() else sys.stdin.read(files.LONGEST_TOKEN).rstrip("\n")


def here() -> Config:
    """The configuration of this machine."""
    if files.CONFIGURATION not in files.present():
        raise ConfigurationError(
            f"{HERE} is not there: begin with `leader setup ADDRESS…` on one machine, and join it from the "
            "others with `leader setup --join`"
        )
    return load(HERE, {})


def shared() -> files.Files:
    """The files that other machines need, too."""
    config = here()
    if config.origins.get("node.name") == HERE:
        raise Refused(f"{HERE} names this node, and a token is for others: remove name under [node]")
    quorum, tls = config.quorum, config.quorum.tls
    named = {quorum.password_file, tls.ca_file, tls.cert_file, tls.key_file, tls.pinned_file, HERE} - {""}
    there = {f"{files.FOLDER}/{name}": (name, text) for name, text in files.present().items()}
    if missing := named - set(there):
        raise Refused(f"a token does not carry {min(missing)}: copy that and {files.FOLDER} by hand")
    return dict(there[path] for path in named)


def begin(addresses: Sequence[str]) -> None:
    """Write the files of a new cluster, unless they are there."""
    if len(addresses) not in COUNTS:
        raise UsageError(
            f"{len(addresses)} servers survive no more failures than one fewer: list 1, 3 or 5; beside two "
            "machines, a small third one without jobs is enough"
        )
    are_there = any("://" in address for address in addresses)
    urls = list(addresses) if are_there else [url_of(address) for address in addresses]
    listed = from_document({"cluster": "new", "quorum": {"instances": urls}}, "leader setup").quorum
    if any(parse_address(url).on_this_machine for url in urls):
        raise UsageError("other machines cannot reach an address such as 127.0.0.1: give that of the network")
    if files.CONFIGURATION in files.present():
        if here().quorum.fingerprint != listed.fingerprint:
            raise Refused(f"{HERE} lists other servers: to change them, see `man leader-quorum`")
        return
    if are_there:
        adopt(for_servers_there(listed.instances), check_voters)
    else:
        text = files.configuration(urls, USER, password=True, certificate=True)
        adopt({**files.new_secrets(), files.CONFIGURATION: text}, check_unused)


def adopt(made: files.Files, check: Callable[[Config], None]) -> None:
    """Write these files, if nothing speaks against it."""
    files.check_others(made)
    with files.tried(made) as config:
        check_own(config)
        check(config)
    files.write(made)


def url_of(address: str) -> str:
    """Where the server of that machine is."""
    return f"rediss://[{address}]:{PORT}" if ":" in address else f"rediss://{address}:{PORT}"


def for_servers_there(listed: Sequence[InstanceConfig]) -> files.Files:
    """The files for servers that others run, whose password is asked for."""
    users = {instance.username for instance in listed}
    if len(users) > 1 or any(instance.has_own_password for instance in listed):
        raise UsageError("write the same user into each URL, or none, and no password: that is asked for")
    password = secret("The servers' password, if they have one: ")
    urls = [instance.url for instance in listed]
    text = files.configuration(urls, *users, password=bool(password), certificate=False)
    return {files.CONFIGURATION: text} | ({files.PASSWORD: password} if password else {})


def start() -> None:
    """Make this machine what the files say, and tell what comes next."""
    config = here()
    check_own(config)
    files.let_service_read()
    own = own_server(config)
    if all(map(os.path.exists, SYSTEMD)):
        server = ["enable --quiet --now leader-redis"] if own else []
        for words in (*server, "enable --quiet leader", "reload-or-restart leader"):
            if subprocess.run(["systemctl", *words.split()], check=False).returncode:  # noqa: S603, S607
                raise Refused(f"`systemctl {words}` failed: see `journalctl -u 'leader*'`")
        tell(config, own[0].name if own else "")
    else:
        commands = "`leader redis` and `leader agent`" if own else "`leader agent`"
        print(f"There is no service of systemd's here: let your supervisor run {commands}.")
    if runs_servers(config) and not own:
        print(
            "No listed address is this machine's, so it runs no Redis server. If one leads here all the same "
            "(NAT), run: systemctl enable --now leader-redis"
        )
    print("To join from other machines: `leader setup --token` here, `leader setup --join` there.")
    print("Then write each job into the crontab of all: * * * * *  leader is-leader && JOB")


def tell(config: Config, own: str) -> None:
    """Say how many servers answer, once this machine's own has had time to start."""
    deadline = now_ns() + STARTS_WITHIN_NS
    while isinstance((found := ask(config)).get(own), Problem) and now_ns() < deadline:
        sleep(PAUSE_S)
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
