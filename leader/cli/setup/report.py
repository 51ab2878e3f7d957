"""What `leader setup` prints about the servers, and the steps that remain for the administrator."""

import shlex

from leader.admin.setup.firewall import firewall_advice
from leader.admin.setup.redis_server import find_local_server, find_program, runs_servers
from leader.admin.setup.servers import UNREACHABLE_ERRORS, check_local_server, query_servers
from leader.base.paths import has_systemd
from leader.base.plurals import format_server_share
from leader.cli.setup.server_advice import advise_on_servers
from leader.config.model import Config
from leader.errors import RedisServerUnusableError, Refused
from leader.jobs.crontab.daemon import CronDaemonMonitor, has_unknown_scheduler
from leader.jobs.crontab.host import local_host
from leader.problems.configured_safeguards import check_configured_safeguards
from leader.redis_client.failures import RedisFailure


def print_supervisor_steps(config: Config, *, is_member: bool, has_new_secrets: bool) -> None:
    """Print the commands for running the services by hand on a machine without the systemd units."""
    if not has_new_secrets:  # otherwise the old server still has the port
        check_local_server(config)
    commands = "`leader redis` and `leader agent`" if find_local_server(config) else "`leader agent`"
    print(f"No systemd service is available: let your supervisor run {commands}.")
    if has_systemd():
        print(f"To let systemd do that, run: {local_host().program or 'leader'} setup --install-service")
    if has_new_secrets:
        print("Restart any that are running.")
    elif is_member:
        print("If the agent is running, send it SIGHUP.")


def report_servers(config: Config, *, has_new_secrets: bool) -> None:
    """Print how many Redis servers respond to this node.

    After a password or certificate change (`has_new_secrets`), rejections are expected and are not errors.

    Raises:
        Refused: every reachable server rejects this node, although the secrets have not changed.
    """
    found = query_servers(config)
    failures = {name: result for name, result in found.items() if isinstance(result, RedisFailure)}
    pending = [
        name for name, failure in failures.items() if has_new_secrets or failure.kind in UNREACHABLE_ERRORS
    ]
    rejections = [failure for name, failure in failures.items() if name not in pending]
    if rejections and len(failures) == len(found):
        raise Refused(f"no Redis server accepts this node: {rejections[0]}")
    print(f"{format_server_share(len(found) - len(failures), len(found), 'answer')}.")
    for failure in rejections:
        print(f"One does not vote: {failure}")
    if pending:
        print(f"Not yet: {', '.join(name.removesuffix('/0') for name in pending)}.")


def print_server_advice(config: Config) -> None:
    """Print the risks of externally managed Redis servers."""
    if not runs_servers(config):
        for advice in advise_on_servers(config):
            print(f"Note: {advice}")


def print_first_steps() -> None:
    """Say what a machine with the service but without a configuration still needs."""
    warn_without_cron()
    try:
        find_program()
    except RedisServerUnusableError as error:
        print(f"Note: {error}. A node that uses existing servers needs none.")
    print("Next, run `leader setup ADDRESS…` on the first machine, and `leader setup --join` on the others.")


def print_next_steps(config: Config, *, has_joined: bool = False) -> None:
    """Print the remaining manual steps: firewall, crontab, alerts and cron."""
    if own := find_local_server(config):
        print(firewall_advice(server.host for server in config.quorum.all_instances if server != own[0]))
    elif runs_servers(config):
        print(
            "No listed address is this machine's, so it runs no Redis server. If one is routed here anyway "
            "(NAT), run: systemctl enable --now leader-redis"
        )
        if not has_joined:
            hosts = (server.host for server in config.quorum.instances)
            urls = shlex.join(
                f"redis://[{host}]:6379" if ":" in host else f"redis://{host}:6379" for host in hosts
            )
            print(f"If you meant existing Redis servers, give their URLs instead: leader setup {urls}")
    if len(config.quorum.all_instances) == 1:
        risk = "" if runs_servers(config) else ", and a run can start twice if a failover splits the network"
        print(f"With only one Redis server, no job starts while it is down{risk}.")
    # Observers send alerts too: one may be the only node left to report a lost majority.
    if not config.jobs.on_trouble:
        print("This node sends no alerts until you run: leader config set jobs.on_trouble 'COMMAND'")
    for safeguard in check_configured_safeguards(config):
        print(f"Warning: {safeguard.describe_with_remedy()}")
    if config.node.observer:
        print("This node is an observer: it never leads, and needs no crontab.")
        return
    print_crontab_examples()
    warn_without_cron()


def print_crontab_examples() -> None:
    """Show how to guard a job with `is-leader`, and with `leader-once`."""
    once_shell = local_host().once_shell
    # Both commands are in one directory. Unless that is /usr/bin, cron's PATH may lack it.
    program = shlex.quote(once_shell.removesuffix("-once").removeprefix("/usr/bin/"))
    print("Install the same crontab on every node. In /etc/cron.d, this line runs JOB only on the leader:")
    print(f"    * * * * *  root  {program} is-leader && JOB")
    print("Or, to also record exit codes and get alerts for failures, put this above the jobs:")
    print(f"    SHELL={once_shell}")


def warn_without_cron() -> None:
    """Print a warning if no cron daemon runs."""
    if CronDaemonMonitor().is_running() is False and not has_unknown_scheduler():
        print(
            "Warning: no cron is running, so no crontab runs here. Install cron (apt) or cronie (dnf), "
            "and start it: systemctl enable --now cron (or crond, or cronie)"
        )
