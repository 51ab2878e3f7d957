"""Change one setting on a set of machines: check all of them, then write and reload one at a time."""

from collections.abc import Sequence

from leader.admin.reconfigure.change import ProgressReporter
from leader.admin.reconfigure.setting_host import SettingCheckReport, SettingHost
from leader.admin.reconfigure.setting_syntax import SettingChange
from leader.errors import LeaderError, Refused


def change_setting(change: SettingChange, hosts: Sequence[SettingHost], progress: ProgressReporter) -> None:
    """Apply a change on all `hosts`. The first host is the local one.

    The value is never shown, because it may be a secret.

    Raises:
        LeaderError: a check failed and nothing was changed, or a node failed and later ones were skipped.
    """
    progress.show_wait("checking the configuration")
    reports = [host.check_setting(change) for host in hosts]
    _check_same_cluster(reports)
    nodes = [report["node"] for report in reports]
    for index, (host, report) in enumerate(zip(hosts, reports, strict=True)):
        progress.show_wait(f"updating {nodes[index]}")
        try:
            outcome = host.apply_setting(change)
        except LeaderError as error:
            if len(hosts) == 1:
                raise
            # The cause may affect every node, so the others are left alone.
            raise Refused(f"{error}; not finished on {', '.join(nodes[index:])}") from None
        progress.announce(f"{nodes[index]}: {change.key} {outcome}")
        for warning in report["warnings"]:
            progress.announce(f"{nodes[index]}: warning: {warning}")
    omitted = [node for node in reports[0]["other_nodes"] if node not in nodes]
    if omitted and change.path[0] != "node":
        advice = "To include a node, add --ssh USER@HOST."
        if change.key == "api.listen" and change.value is not None:
            advice = "Run this command on each of them, with an address of that machine."
        progress.announce(f"Not changed: {', '.join(omitted)}. {advice}")


def _check_same_cluster(reports: Sequence[SettingCheckReport]) -> None:
    """Refuse a mistyped host. The name alone is not enough: many clusters have the default name."""
    local = reports[0]
    for report in reports[1:]:
        shares_servers = set(report["fingerprints"]) & set(local["fingerprints"])
        if report["cluster"] != local["cluster"] or not shares_servers:
            raise Refused(
                f"{report['node']} has another cluster name or other Redis servers than {local['node']}: "
                "leave it out, or run this command there"
            )
