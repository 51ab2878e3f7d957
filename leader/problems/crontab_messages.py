"""The wording of critical crontab findings in alerts and status displays.

Nodes publish only a finding's code and location, because the doctor's own text may quote a command.
"""

from collections.abc import Mapping

DESCRIPTIONS: Mapping[str, str] = {
    "crontab-character": "a pasted character breaks a crontab line",
    "crontab-election": "a crontab line names an unknown election",
    "crontab-encoding": "a crontab has the wrong encoding or line endings",
    "crontab-every-node": "a line that is meant for every node is guarded",
    "crontab-forced": "--force switches a crontab line's guard off",
    "crontab-gap": "a job's gap suppresses scheduled runs",
    "crontab-guard-ends": "part of a crontab line is outside its guard",
    "crontab-guard-not-joined": "a command is not joined to its guard with &&",
    "crontab-ignored-name": "cron ignores a crontab because of its name",
    "crontab-never": "a crontab line is never due",
    "crontab-no-command": "a guard has no command",
    "crontab-no-cron": "no cron daemon is running",
    "crontab-no-newline": "a crontab lacks its final newline",
    "crontab-not-found": "cron does not find the leader program",
    "crontab-not-reloaded": "cron may have overlooked a change, and needs a restart",
    "crontab-percent": "a bare % cuts a command short",
    "crontab-permissions": "cron ignores a crontab because of its owner or mode",
    "crontab-refused": "a crontab line has an invalid setting",
    "crontab-schedule": "a crontab line has an invalid schedule",
    "crontab-shell": "a crontab's SHELL= names no program",
    "crontab-shell-overridden": "a second SHELL= cancels a crontab's guard",
    "crontab-shell-unfit": "cron does not support SHELL= as a guard",
    "crontab-shell-unused": "a crontab's guard comes after all its jobs",
    "crontab-socket": "cron jobs look for the agent at the wrong socket",
    "crontab-syntax": "a crontab line has a syntax error",
    "crontab-too-long": "a crontab or one of its lines is too long for cron",
    "crontab-unknown-command": "a crontab line calls an unknown leader command",
    "crontab-unreadable": "cron cannot parse a crontab line",
    "crontab-user-extra": "a line in a user's crontab has a user column",
    "crontab-user-missing": "a line in a system crontab lacks its user",
    "crontab-user-refused": "a job's user is not in [jobs] users",
    "crontab-user-unknown": "a crontab line's user does not exist",
}


def describe_crontab_finding(code: str, nodes: str) -> str:
    """Describe a finding that `nodes` have published. A newer node may publish an unknown code."""
    description = DESCRIPTIONS.get(code)
    return f"on {nodes}, {description}" if description else f"leader doctor reports {code} on {nodes}"
