"""The response to a change of settings in a replica of `leader cron`, which only a deploy can change."""

import os

from leader.admin.reconfigure.setting_syntax import KEYS, QUORUM_OPTIONS
from leader.base.paths import choose_client_socket, may_exist
from leader.config.load import configuration_path
from leader.errors import ConfigurationError
from leader.jobs.crontab.container.scheduler_file import has_scheduler_file


def refuse_in_replica(key: str, config: str | None) -> None:
    """Say how a replica without a file changes a key, since remedies recommend `config set` and `quorum`.

    Raises:
        ConfigurationError: this is such a replica.
    """
    path = configuration_path(config, os.environ)
    if may_exist(path) or not has_scheduler_file(choose_client_socket(os.environ)):
        return
    variable = KEYS[key].variable if key in KEYS else ""
    if key in QUORUM_OPTIONS:
        remedy = f"stop all replicas, and start new ones with that {variable} and a new LEADER_CLUSTER"
    elif variable:
        remedy = f"change {variable} for all replicas, and deploy them"
    else:
        remedy = f"put {key} into {path} in the image, and deploy it"
    raise ConfigurationError(f"this replica has no configuration file: {remedy}")
