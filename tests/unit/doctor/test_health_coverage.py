"""Which findings of the doctor reach `leader health`. A new finding fails here until that is decided.

A crontab finding that surely means a lost or doubled run, or lost data, must be critical. The agent then
publishes it, and health reports it. One that a working crontab can have must not be critical.
"""

import inspect
from dataclasses import replace

import pytest

from leader.doctor.cron.lint import ADVISORY_RULES, critical_findings
from leader.jobs.crontab.crontab_file import load_crontab
from leader.jobs.crontab.draft import load_draft
from leader.problems.crontab_problems import DESCRIPTIONS
from leader.redis_client.error_replies import RedisFailureKind
from tests.support.doctor import check_text
from tests.support.finding_codes import finding_codes
from tests.support.node import PROJECT
from tests.support.pages import blocks
from tests.unit.doctor.crontab_cases import CASES, HOST


def codes(prefix: str, names: str) -> set[str]:
    """Return the codes with this first word."""
    return {f"{prefix}-{name}" for name in names.split()}


PUBLISHED = codes(
    "crontab",
    """
    character election encoding every-node forced gap guard-ends guard-inverted guard-not-joined ignored-name
    never no-command no-cron no-newline not-found not-reloaded percent permissions personal-unguarded refused
    run-unbounded same-job schedule setting-ignored shell shell-overridden shell-unfit shell-unused socket
    socket-denied syntax too-long truncates unknown-command unreadable user-extra user-missing user-refused
    user-unknown
    """,
)
"""Health reports these whenever they are critical."""
OBSERVED = {
    # The affected run fails, is missed or is blocked.
    *codes("crontab", "bash-syntax condition filter flock parent-cycle parent-unknown path-unexpanded"),
    *codes("crontab", "remote-limit retry-delay shell-replaced"),
    # The agent compares the nodes, or watches its own state and its servers.
    *codes("crontab", "inventory-incomplete program-missing"),
    *codes("agent", "absent clock-jumped frozen jobs leaderless paused suspended unfit"),
    *codes("instance", " ".join(RedisFailureKind)),
    *codes("instance", "other-configuration rights"),
    *codes("node", "aside cron-not-ready gone minority step time-zones twin"),
    *codes("node", "other-cluster other-generation other-list other-server"),
    *codes("safeguard", "off weakened"),
    "leader-cron-not-ready",
}
"""Health reports the loss, if there is one, from the agent's own evidence."""
ADVICE = {
    # The job runs, but its failure may be hidden.
    *codes("crontab", "background exit-code http-error pipe"),
    # The line may be meant so.
    *codes("crontab", "command-differs guard-prefix mailed parent-inherited parent-later primary-test"),
    *codes("crontab", "reboot setting-unknown skipped-tasks unguarded zone-ignored"),
    # A loss needs a further event, such as a hand-over, a retry or a change of the clock.
    *codes("crontab", "job-name minutes only-asks overlap parent-rerun retry-redirect summer-time"),
    *codes(
        "host", "clock clock-source files suspended unit-disabled unit-overridden unsynchronised watchdog"
    ),
    *codes("instance", "clients clock clock-jump duplicate fork memory old persistence policy"),
    *codes("instance", "replicas slow"),
    *codes("node", "clocks unknown version"),
    # These concern the doctor's user, or files that the running agent may not have read.
    *codes("agent", "configuration version"),
    *codes("configuration", "broken command exposed list note skipped"),
    *codes("host", "environment-unsuitable socket"),
}
"""A cluster that runs every job once can have these, so only the doctor reports them."""
DOCUMENTED = {
    **{f"block {number}": text for number, text in enumerate(blocks("crontab"))},
    **{path.name: path.read_text() for path in sorted(PROJECT.glob("examples/crontab/*"))},
    **{path.name: path.read_text() for path in sorted(PROJECT.glob("examples/**/*.crontab"))},
}


def test_every_finding_has_exactly_one_decision() -> None:
    """Add a new code to one of the three sets."""
    assert sorted((*PUBLISHED, *OBSERVED, *ADVICE)) == sorted(finding_codes())


def test_every_published_finding_has_a_description() -> None:
    """Otherwise its alert would show only the code."""
    assert DESCRIPTIONS.keys() == PUBLISHED


def names_used_by(function, seen: set[str]) -> set[str]:
    """Add the global names that a function uses to `seen`, with those of the doctor's functions it calls."""
    pending = [function.__code__]
    while pending:
        code = pending.pop()
        pending += filter(inspect.iscode, code.co_consts)
        for name in set(code.co_names) - seen:
            seen.add(name)
            called = function.__globals__.get(name)
            if inspect.isfunction(called) and called.__module__.startswith("leader.doctor"):
                names_used_by(called, seen)
    return seen


def test_no_rule_that_the_agent_skips_has_a_critical_finding() -> None:
    """The doctor would know of a loss while health says OK."""
    assert [rule for rule in ADVISORY_RULES if "CRITICAL" in names_used_by(rule.check, set())] == []


def test_agent_publishes_each_critical_finding_of_the_example_faults() -> None:
    """None of them is classed as advice."""
    for case in CASES:
        findings = check_text(case.name, case.broken, case.elections, case.host)
        critical = {finding.code for finding in findings if finding.severity == "critical"}
        load = load_crontab if case.host.owner_of(case.name) else load_draft
        crontab = load(case.name, case.broken, case.host, case.elections, None)
        assert critical == {code for _, code in critical_findings(crontab)} <= PUBLISHED, case.broken


@pytest.mark.parametrize("name", DOCUMENTED)
def test_documented_crontab_raises_no_problem(name: str) -> None:
    """That holds for the manual and the examples, on a machine with their users and programs."""
    users = {"root", "www-data", "app", "postgres", "deploy"}
    host = replace(HOST, has_program=lambda program, _: program not in users, is_user=users.__contains__)
    assert critical_findings(load_draft("jobs", DOCUMENTED[name], host, (), None)) == []
