"""Find and read the crontabs that the doctor checks, and check each one so that it fails alone."""

import os
from collections.abc import Collection, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from leader.doctor import (
    WARNING,
    DoctorFinding,
    Findings,
    FindingSeverity,
)
from leader.doctor.cron.chain_rules import NO_CLUSTER, ClusterJobFacts, JobDefinition, check_job_controls
from leader.doctor.cron.lint import check_crontab
from leader.doctor.cron.lock_rules import find_flock_lines
from leader.errors import UsageError, describe_error
from leader.guards.crontab_shell import current_user
from leader.jobs.crontab.crontab_file import (
    CrontabFile,
    CrontabTooLargeError,
    is_backup,
    is_privileged,
    list_crontabs,
    read_crontab,
)
from leader.jobs.crontab.draft import STDIN, read_draft
from leader.jobs.crontab.file_scan import CrontabFileScanner, ignored_copies
from leader.jobs.crontab.host import local_host
from leader.jobs.crontab.isolation import IsolatedFailure, map_isolated
from leader.jobs.crontab.ownership import CRON_SPOOLS, crontab_user
from leader.jobs.crontab.parser import MENTIONS_LEADER, CronHostEnvironment, JobIndex
from leader.model.schedule import UTC

ANACRONTAB = "/etc/anacrontab"
MAX_CPU_S, TIMEOUT_S = 60.0, 180.0
MAX_UNPRIVILEGED_CPU_S, UNPRIVILEGED_TIMEOUT_S = 3.0, 15.0
"""The CPU time is for each crontab, and the timeout for all crontabs of a kind."""
FAILURE_REASONS = {IsolatedFailure.ERROR: "it cannot be parsed", IsolatedFailure.TIMEOUT: "it takes too long"}


def find_crontabs(root: Path = Path("/")) -> list[str]:
    """Return the paths of the readable crontabs that mention `leader`.

    Files that cron ignores because of their name or directory are included, unless they are backups.
    """
    host = replace(local_host(), root=root)
    unreadable: list[str] = []
    system, *others = list_crontabs(host, CRON_SPOOLS, unreadable.append)
    # An ordinary user cannot list the spool, but `read_crontab` gets their own file from `crontab -l`.
    others += [f"{spool}/{current_user()}" for spool in host.cron.spools if spool in unreadable][:1]
    others = [name for name in others if crontab_user(name) or not is_backup(name, host.cron)]
    paths = (str(host.path(name)) for name in (system, ANACRONTAB, *others))
    return [path for path in paths if _may_mention_leader(path, host)]


def _may_mention_leader(path: str, host: CronHostEnvironment) -> bool:
    """Return whether a file mentions `leader` outside comment lines, or is too large to tell."""
    try:
        lines = _read(path, host).text.split("\n")
    except OSError as error:
        return isinstance(error, CrontabTooLargeError)
    return any(MENTIONS_LEADER.search(line) for line in lines if not line.lstrip().startswith("#"))


def read_file(path: str, host: CronHostEnvironment) -> CrontabFile:
    """Read an installed crontab, a draft, or standard input for `-`.

    Raises:
        UsageError: the file is unreadable or too large.
    """
    try:
        return _read(path, host)
    except CrontabTooLargeError as error:
        fault = f"{path} is too large for a crontab ({error.strerror})"
        raise UsageError(fault, "specify another file") from None
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) and error.strerror else describe_error(error)
        raise UsageError(f"the crontab {path} cannot be read ({reason})", "specify a readable file") from None


def _read(path: str, host: CronHostEnvironment) -> CrontabFile:
    name = "/" + os.path.relpath(path, host.root) if path and path != STDIN else ""
    return read_crontab(name, host) if host.owner_of(name) else read_draft(path)


def without_ignored_copies(
    files: Sequence[CrontabFile], elections: Collection[str], host: CronHostEnvironment
) -> Sequence[CrontabFile]:
    """Leave out the installed files that the agent takes for copies. Like backups, they need no repair."""
    privileged = [file for file in files if is_privileged(file.name, host)]
    if all(file.is_accepted(host) for file in privileged):
        return files
    scanner = CrontabFileScanner(host, elections, UTC, critical_findings=lambda *_: ())
    names = [file.name for file in privileged]
    scans = map_isolated(scanner.scan, names, max_cpu_s=MAX_CPU_S, timeout_s=TIMEOUT_S)
    copies = ignored_copies([scan for scan in scans if not isinstance(scan, IsolatedFailure)])
    return [file for file in files if file.name not in copies]


def check_files(
    files: Sequence[CrontabFile],
    elections: Collection[str],
    host: CronHostEnvironment,
    unchecked_severity: FindingSeverity = WARNING,
    cluster: ClusterJobFacts = NO_CLUSTER,
) -> Findings:
    """Check crontabs, each with its own limits. Election names are not checked if `elections` is empty.

    A file that exceeds its limits gets one finding, of `unchecked_severity`.
    """
    jobs: JobIndex = {}
    definitions: list[JobDefinition] = []
    host = replace(
        host,
        flock_lines=list(find_flock_lines(files)),
        nodes_without_election=lambda election: cluster.nodes_without_election.get(election, ()),
    )
    privileged = [file for file in files if is_privileged(file.name, host)]
    others = [file for file in files if not is_privileged(file.name, host)]
    for group, index, max_cpu_s, timeout_s in (
        (privileged, jobs, MAX_CPU_S, TIMEOUT_S),
        # These users start no job, so their lines cannot collide with those of other crontabs.
        (others, None, MAX_UNPRIVILEGED_CPU_S, UNPRIVILEGED_TIMEOUT_S),
    ):
        check = partial(_check, elections=elections, host=replace(host, jobs=index))
        results = map_isolated(check, group, max_cpu_s=max_cpu_s, timeout_s=timeout_s)
        for file, result in zip(group, results, strict=True):
            if isinstance(result, IsolatedFailure):
                summary = f"{file.name} cannot be checked: {FAILURE_REASONS[result]}"
                finding = unchecked_finding(summary, "move its longest commands into scripts, or split it")
                yield replace(finding, severity=unchecked_severity)
                continue
            findings, its_definitions, changed_jobs = result
            if group is privileged:
                definitions += its_definitions
            jobs.update(changed_jobs)  # for the child process that continues after a failure
            yield from findings
    yield from check_job_controls(definitions, cluster)


def unchecked_finding(summary: str, remedy: str) -> DoctorFinding:
    """Return the warning about a crontab that was not checked."""
    return DoctorFinding(WARNING, "crontab-unreadable", summary, "it was not checked", remedy)


def _check(
    file: CrontabFile, elections: Collection[str], host: CronHostEnvironment
) -> tuple[list[DoctorFinding], list[JobDefinition], JobIndex]:
    """Return a crontab's findings, its jobs, and the entries of `host.jobs` that it has extended."""
    findings, definitions = check_crontab(file, elections, host)
    extended = {key: lines for key, lines in (host.jobs or {}).items() if lines[-1].file == file.name}
    return findings, definitions, extended
