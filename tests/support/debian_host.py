"""Makes the product assume Debian's cron and shell, whatever this machine has.

As a program, this is the crontab scanner with that assumption. It does not import pytest, which is slow.
"""

import runpy

from leader.jobs.crontab import host
from leader.jobs.crontab.dialects import DEBIAN
from leader.jobs.crontab.parser import CronHostEnvironment

SCANNER_MODULE = "leader.cli.scan"


def assume_debian_cron_and_shell() -> None:
    """Make `local_host()` report Debian's cron, and dash as /bin/sh, in this process.

    This is no fixture, because test modules call `local_host()` on import. Many modules import that function
    by name, so the names that it uses are replaced. A test of another cron replaces `host.detect_cron` again.
    """

    def host_with_dash(*facts: object, **named_facts: object) -> CronHostEnvironment:
        return CronHostEnvironment(*facts, **named_facts | {"sh_is_dash": True})

    host.detect_cron = lambda: DEBIAN
    host.CronHostEnvironment = host_with_dash


if __name__ == "__main__":
    assume_debian_cron_and_shell()
    runpy.run_module(SCANNER_MODULE, run_name="__main__")
