"""`leader setup`: turn a machine into a cluster node, and into a Redis server if it is listed.

Each form validates, writes the missing files and starts the services, so an interrupted setup can be rerun.
"""

import os
from contextlib import suppress
from functools import partial
from pathlib import Path

import typer

from leader.admin.setup import files, services
from leader.admin.setup.cluster import create_cluster, generate_new_secrets, load_local_config, shared_files
from leader.admin.setup.installation.installer import InstallationPlan, install_service, plan_installation
from leader.admin.setup.join import join_cluster
from leader.admin.setup.prompt import read_password, read_token
from leader.admin.setup.redis_server import find_local_server
from leader.admin.setup.tokens import encode_token, find_token
from leader.base.paths import agent_state_directory
from leader.base.sanitize import NAME_RULE, is_valid_name
from leader.cli.config import as_service_user
from leader.cli.setup.confirmation import confirm_join
from leader.cli.setup.report import (
    print_first_steps,
    print_next_steps,
    print_server_advice,
    print_supervisor_steps,
    report_servers,
)
from leader.config.model import Config
from leader.election.configuration import compatibility_key
from leader.election.store import TermStore
from leader.errors import ConfigurationError, Refused, UsageError


def setup(  # noqa: PLR0913 - one parameter for each option
    addresses: list[str] | None = typer.Argument(
        None, help="The machines that run a Redis server each, or URLs of servers.", metavar="ADDRESS"
    ),
    *,
    cluster: str | None = typer.Option(
        None, "--cluster", help=f"The new cluster's name. Default: {files.DEFAULT_CLUSTER}.", metavar="NAME"
    ),
    token: bool = typer.Option(False, "--token", help="Print the secret join token for other machines."),
    join: bool = typer.Option(False, "--join", help="Join a cluster; the token is piped in or prompted for."),
    observer: bool = typer.Option(
        False, "--observer", help="With --join: never lead. For a machine that only runs a Redis server."
    ),
    rotate: bool = typer.Option(
        False, "--rotate-secrets", help="Replace the password and TLS key; with --join, by the token's."
    ),
    install: bool = typer.Option(
        False,
        "--install-service",
        help="After pip: install or refresh the user, commands, units and the cron line for late runs.",
    ),
) -> None:
    """Add this machine to a cluster, and start a Redis server on it if the cluster needs one here.

    On the first machine, give the addresses of the 1, 3 or 5 machines that will run a Redis server, or the
    URLs of existing servers. On all others, use --join and paste the token that --token prints. Without
    addresses or --join, setup starts the services configured in /etc/leader. On a machine that has already
    joined, --join only updates the [quorum] settings, if the token has newer ones.
    """
    if os.geteuid() != 0:
        raise Refused("setup writes to /etc and starts services: run it as root, as in `sudo leader setup`")
    addresses = " ".join(addresses or ()).replace(",", " ").split()
    check_usage(addresses, token=token, join=join, observer=observer, rotate=rotate)
    check_cluster_name(cluster, addresses)
    if install and (token or rotate):
        raise UsageError("give --install-service alone, with addresses, or with --join")
    if token:
        print(encode_token(shared_files()))
        return
    plan = plan_installation() if install else None
    before = files.read_existing()
    previous = None
    with suppress(ConfigurationError):  # a new machine, or a missing file that the token may supply
        previous = load_local_config()
    if addresses:
        confirm = partial(confirm_join, is_named=cluster is not None)
        create_cluster(addresses, cluster, read_password, has_had_leader, confirm)
        print_server_advice(load_local_config())
    elif join:
        if advice := join_cluster(read_token(), observer=observer, rotate=rotate):
            print(advice)
    elif rotate:
        generate_new_secrets()
    is_restarted = plan is not None and install_and_report(plan)
    if plan and files.CONFIGURATION not in files.read_existing():
        print_first_steps()
        return
    activate(previous, before, join=join, rotate=rotate, is_restarted=is_restarted)
    if addresses:
        command = "leader setup --install-service --join" if plan else "leader setup --join"
        print(f"To join from other machines: `leader setup --token` here, `{command}` there.")


def install_and_report(plan: InstallationPlan) -> bool:
    """Install the service. Return whether the agent had to restart, to leave another environment."""
    install_service(plan)
    print(f"The service is installed, and runs from {plan.environment}.")
    for path in plan.kept:
        print(f"Kept {path}, which was changed or written by hand. To replace it, delete it and repeat this.")
    if not services.agent_runs_outside(plan.environment):
        return False
    set_permissions_and_report()
    with as_service_user(None):
        load_local_config()  # with an invalid file, the agent would stop and not start again
    services.systemctl(f"try-restart leader-contend@* {services.AGENT}")
    print("The agent was restarted, because it ran from another environment.")
    return True


def set_permissions_and_report() -> None:
    """Give the services access to this machine's files, and name the secrets that were open to all."""
    for path in files.set_permissions(load_local_config()):
        print(f"Every user could read {path}, which has a secret. Now only its owner and its group can.")


def activate(
    previous: Config | None, before: files.SetupFiles, *, join: bool, rotate: bool, is_restarted: bool
) -> None:
    """Start or reload the services after `leader setup` has written its files, and print the next steps.

    `previous` is the old configuration, and `before` contains the old file contents. `join` and `rotate` say
    whether `--join` and `--rotate-secrets` were given. An agent that `is_restarted` needs no reload.
    """
    config = load_local_config()
    has_new_secrets = previous is not None and (
        rotate or files.read_existing().get(files.CERTIFICATE) != before.get(files.CERTIFICATE)
    )
    if previous and join:
        verb = "stays at" if compatibility_key(previous) == compatibility_key(config) else "moves to"
        print(
            f"This node is a member already. It {verb} version {config.quorum.generation} of the quorum's "
            "settings, and keeps its other settings."
        )
    set_permissions_and_report()
    for warning in load_local_config().warnings:
        print(f"Warning: {warning}")
    if services.has_systemd_units():
        # Agents reread the secrets for each new connection. A reload would drop those that still work.
        reload = not rotate or files.read_existing()[files.CONFIGURATION] != before.get(files.CONFIGURATION)
        start_services(config, previous, reload=reload and not is_restarted, has_new_secrets=has_new_secrets)
    else:
        print_supervisor_steps(config, is_member=previous is not None, has_new_secrets=has_new_secrets)
    if join and not previous:
        print(f"This machine has joined cluster {config.cluster} as node {config.node.name}.")
    if has_new_secrets and not join:
        print("The secrets are new, so earlier join tokens are outdated.")
    if not rotate:
        print_next_steps(config, has_joined=join)
    elif not join:
        print(
            "For each other node: leader setup --token | ssh HOST sudo leader setup --join --rotate-secrets"
        )


def check_usage(addresses: list[str], *, token: bool, join: bool, observer: bool, rotate: bool) -> None:
    """Reject conflicting `leader setup` arguments, keeping secrets out of the error message."""
    if (join and addresses) or find_token("".join(addresses)):
        raise UsageError(
            "run `leader setup --join` without an argument, and paste the token at its prompt or pipe it in: "
            "an argument shows in `ps` and the shell history"
        )
    if bool(addresses) + token + join > 1:
        raise UsageError("addresses, --token and --join are for different machines: give one of them")
    if observer and not join:
        raise UsageError("--observer needs --join: create the cluster on a machine that runs jobs")
    if rotate and (addresses or token):
        raise UsageError("give --rotate-secrets alone on one node, then with --join on the others")


def check_cluster_name(name: str | None, addresses: list[str]) -> None:
    """Reject an invalid --cluster, or one that would have no effect."""
    if name is None:
        return
    if not addresses:
        raise UsageError("--cluster names a new cluster: give it with the addresses, on the first machine")
    if not is_valid_name(name):
        raise UsageError(f"--cluster must be {NAME_RULE}")


def has_had_leader(config: Config) -> bool:
    """Return whether the state saved on this machine shows that the cluster ever elected a leader."""
    terms = TermStore(Path(agent_state_directory(os.environ, root=True)), config.cluster)
    return any(map(terms.highest, config.elections))


def start_services(config: Config, previous: Config | None, *, reload: bool, has_new_secrets: bool) -> None:
    """Bring the systemd services in line with the configuration, and print the state of the servers."""
    if own := find_local_server(config):
        services.start_server(config, own[0].name)
    elif has_new_secrets:  # a server behind NAT, which was enabled by hand
        services.systemctl(f"try-restart {services.REDIS}")
    elif previous and find_local_server(previous):  # nodes at the previous step still need its vote
        services.systemctl(f"disable {services.REDIS}")
        print(f"Once all nodes have these settings, stop the retired server: systemctl stop {services.REDIS}")
    services.start_agent(reload=reload)
    report_servers(config, has_new_secrets=has_new_secrets)
