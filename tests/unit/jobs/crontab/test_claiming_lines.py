"""Which `is-leader` lines claim their runs, under which name, and why the others only ask."""

import json
import os
import pwd
import shutil
import signal
import subprocess
import sys
import time
from dataclasses import replace
from pathlib import Path

import pytest

from leader.base.durations import HOUR_MS
from leader.base.sanitize import looks_generated
from leader.doctor.cron.lint import critical_findings
from leader.guards.line_name import job_name_for_line
from leader.jobs.crontab import command_lookup
from leader.jobs.crontab.claiming_lines import resolve_claims
from leader.jobs.crontab.crontab_file import load_crontab
from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN, OTHER, SYSTEMD
from leader.jobs.crontab.host import local_host
from leader.jobs.crontab.inventory_lines import inventory_lines
from leader.jobs.crontab.scanner import CrontabScanner
from leader.jobs.inventory.wire import decode_inventory, encode_inventory
from leader.model.inventory import AskReason, CrontabInventory, CrontabIssue, IncompleteScanReason
from leader.model.schedule import UTC, TimeZone
from leader.problems.asking_lines import ADVICE
from tests.support.inventories import CrontabTree
from tests.support.scheduler import scheduler_crontab
from tests.unit.jobs.crontab.parsed_lines import parse_command

G = "leader is-leader"
SPOOL = "/var/spool/cron/crontabs"
OWN_COMMAND = Path(sys.executable).with_name("leader")
PATH = f"PATH={OWN_COMMAND.parent}:/usr/bin:/bin\n"
HOST = replace(
    local_host(), cron=DEBIAN, socket="/run/leader/leader.sock", may_claim=lambda user: user != "nobody"
)
CLAIMS = "claims"

CLAIMING = [
    f"{G} && job",
    f"{G} db && job",
    f"{G} && job # or {G} || x",
    f"{G} && a && b | c >/dev/null 2>&1",
    f"{G} >/dev/null 2>&1 && job",
    f"{G} && job >>is-leader.log",
    f"{G} && {{ a; b; }}",
    f"{G} && {{ a & b & wait; }}",
    f"{G} && for i in 1 2; do job; done",
    f"{G} && sleep 0 && job",
    f"{G} && flock -n lock job",
    f"{G} && exec job",
    f"{G} && job; exit 0",
    f"{G} && job || true",
    f"{G} || exit 0; job",
    f"{G} || exit 0; a & b; wait",
    f"{G}; [ $? = 0 ] && job",
    f"cd / && {G} && job",
    f"cd /; umask 077; ulimit -c 0; set -u; export A=1; B=2; unset C; {G} && job",
    f"cd / || exit 1; {G} && job",
    f". /dev/null; {G} && job",
    f"exec 2>&1; {G} && job",
    f"A=1 {G} && job",
    f"if {G}; then job; fi",
    f"if cd / && {G}; then a; b; else exit 0; fi",
    f"if ! {G}; then exit 0; fi; job",
    f"({G} && job)",
    f"({G}) && job",
    f"(cd / && ({G} && job)) >/dev/null",
    f"{{ {G} && job; }} >/dev/null 2>&1",
    f"({G} && job) 2>&1 | cat",
    f"{{ ({G} && job) | cat; }} >/dev/null",
    f"{{ {G} && job; }} | grep x | tee /dev/null",
    f"env A=1 {G} && job",
    f"nice -n 5 {G} && job",
    f"ionice -c 3 nice env {G} && job",
    f"command {G} && job",
    "$LEADER is-leader && job",
    '"${LEADER}" is-leader && job',
]
AFTER_TEST = [
    f"test -x /srv/job && {G} && /srv/job",
    f"[ -e x ] || exit; {G} && job",
    f"cd / && [ -e x ] && test -d y && {G} && job",
]
ASKING = {
    AskReason.USES_ANSWER: [
        G,
        f"{G} || exit 0",
        f"{G} || x",
        f"! {G} && x",
        f"sleep 5; {G} || x",
        f"{G}; job",
        f"{G} | job",
        f"{G} && a; b",
        f"{G} && a || b",
        f"{G} && a & b",
        f"{G} && a; {G} || b",
        f"{G} && cd x; exec job",
        f"{G} && a; . script",
        f"{G} && a; source script",
        f"{G} && a; X=$(job)",
        f"{G} && a; export X=`job`",
        f"{G} && a || exec job",
        f"{G} && a; cat x >y",
        f"{G} && a || logger failed",
        f"({G} && job) | mail root",
        f"if {G}; then a; else b; fi",
        f"{G}; [ $? = 0 ] || x",
        f"{G}; echo $? >state",
        f"cd x || {G} && job",
    ],
    AskReason.LOOP: [
        f"while {G}; do job; done",
        f"until {G}; do sleep 1; done; job",
        f"for i in 1 2; do {G} && job; done",
        f"while :; do ({G} && job); done",
    ],
    AskReason.SEVERAL_CALLS: [f"{G} && a && {G} && b", f"{G} && {G} db && a", f"X=$({G}); {G} && job"],
    AskReason.INDIRECT: [
        f"flock -n lock {G} && job",
        f"timeout 5 {G} && job",
        f"sudo -u app {G} && job",
        f"nice setsid {G} && job",
        f"docker exec app {G} && job",
        f"sh -c '{G} && job'",
        f"flock lock -c '{G} && job'",
    ],
    AskReason.OPTIONS: [f"{G} --timeout 5s && job", f"{G} db -v && job", f"{G} --for=5s && job"],
    AskReason.NOT_FIRST: [
        f"sleep 5; {G} && job",
        f"! test -e x && {G} && job",
        f"a; {G} && job",
        f"cd x || a; {G} && job",
        f"cd x || {{ {G} && job; }}",
        f"! cd x && {G} && job",
        f"cd x | a; {G} && job",
        f"(a) && {G} && job",
        f"a | {G} && job",
        f"(a; {G} && job)",
        f"if test -e x; then {G} && job; fi",
        f"if cd x; then :; else {G} && job; fi",
        f"case $A in b) {G} && job;; esac",
    ],
    AskReason.BACKGROUND: [
        f"{G} && job &",
        f"({G} && job) &",
        f"({G} && job &)",
        f"{G} && job & wait",
        f"{G} || exit 0; job &",
    ],
}


@pytest.fixture
def tree(tmp_path):
    """Provide empty crontab directories, and restore the time zone that scanning changes."""
    command_lookup.is_other_command.cache_clear()
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "UTC")
        yield CrontabTree(tmp_path)
    time.tzset()


def scan(tree, errors=(), **host):
    """Return the lines of the tree, after checking that they survive encoding."""
    scanner = CrontabScanner(tree.root, replace(HOST, **host), ("default", "db"), UTC, critical_findings)
    scanner.errors += errors
    inventory = scanner.scan()
    assert decode_inventory(encode_inventory(inventory)) == inventory
    return inventory.lines


def decisions(lines):
    """Return `CLAIMS` or the reason for each line."""
    assert not any(line.is_claiming and line.ask_reason for line in lines)
    return [CLAIMS if line.is_claiming else line.ask_reason for line in lines]


def write_program(path, text):
    """Create an executable file."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        *((command, CLAIMS) for command in CLAIMING + AFTER_TEST),
        *((command, reason) for reason, commands in ASKING.items() for command in commands),
    ],
)
def test_form_of_line_decides_whether_it_claims(command, expected):
    """A line that asks has the reason that its owner would have to change."""
    lines = inventory_lines(*parse_command(command, "LEADER=/opt/leader"), UTC)
    assert set(decisions([line for _, line in lines])) == {expected}


@pytest.mark.parametrize(
    "shell", [pytest.param(name, marks=pytest.mark.needs(name)) for name in ("dash", "bash", "busybox")]
)
def test_call_of_claiming_line_finds_its_text_in_its_parent(tmp_path, shell):
    """The call identifies its line by its parent's arguments, and cron by the leader of its process group."""
    (tmp_path / "sh").symlink_to(shutil.which(shell))
    record = "cat /proc/$PPID/cmdline >>$0.parent; cut -d' ' -f5 /proc/$$/stat >$0.group"
    write_program(tmp_path / "leader", f"#!/bin/sh\n{record}\nexit 1\n")
    environment = {"PATH": f"{tmp_path}:/usr/bin:/bin", "LEADER": str(tmp_path / "leader")}
    for command in CLAIMING:
        arguments = [str(tmp_path / "sh"), "-c", command]
        with subprocess.Popen(arguments, env=environment, cwd=tmp_path, start_new_session=True) as process:
            process.wait(30)
        assert (tmp_path / "leader.parent").read_text().split("\0") == [*arguments, ""]
        assert int((tmp_path / "leader.group").read_text()) == process.pid
        (tmp_path / "leader.parent").unlink()


def test_variable_that_line_changes_is_not_taken_for_leader(tree):
    """The crontab's value would be the wrong program."""
    tree.write(f"LEADER={OWN_COMMAND}\n* * * * * root LEADER=/bin/other; $LEADER is-leader && job\n")
    assert scan(tree) == ()


@pytest.mark.parametrize(
    ("text", "host", "expected"),
    [
        ("@daily", {}, CLAIMS),
        ("@reboot", {}, AskReason.SCHEDULE),
        ("0~30 3 * * *", {"cron": CRONIE}, AskReason.SCHEDULE),
        ("RANDOM_DELAY=5\n@daily", {"cron": CRONIE}, AskReason.SCHEDULE),
        ("RANDOM_DELAY=5\n@daily", {}, CLAIMS),
        ("SHELL=/bin/bash\n@daily", {}, CLAIMS),
        ("@daily", {"cron": SYSTEMD}, AskReason.SCHEDULER),
        ("@daily", {"cron": OTHER}, AskReason.SCHEDULER),
        ("A='b\n@daily", {"cron": CRONIE}, AskReason.MALFORMED_SETTING),
    ],
)
def test_line_claims_only_on_fixed_schedule_of_known_cron(tree, text, host, expected):
    """Otherwise its due times are unknown, or its call does not recognize the scheduler."""
    tree.write(f"{PATH}{text} root {G} && job\n")
    assert decisions(scan(tree, **host)) == [expected]


def test_line_asks_while_unknown_scheduler_runs(tree):
    """Supercronic, for example, may be what runs the file."""
    tree.write(f"{PATH}@daily root {G} && job\n")
    errors = [CrontabIssue(IncompleteScanReason.UNKNOWN_SCHEDULER)]
    assert decisions(scan(tree, errors)) == [AskReason.SCHEDULER]


def test_line_below_leader_once_neither_claims_again_nor_counts_as_asking(tree):
    """Its shell has claimed the run already."""
    tree.write(f"{PATH}SHELL={OWN_COMMAND}-once\n@daily root {G} && job\n")
    assert [(line.guard, line.is_claiming, line.ask_reason) for line in scan(tree)] == [
        ("leader-once", False, "")
    ]


@pytest.mark.parametrize("setting", ["", "SHELL=/bin/bash\n"])
def test_line_of_leader_cron_neither_claims_again_nor_counts_as_asking(setting):
    """The scheduler has claimed the run already."""
    host = HOST.with_scheduler(scheduler_crontab(f"{setting}@daily {G} && job\n"))
    crontab = load_crontab(host.scheduler.name, f"{setting}@daily {G} && job\n", host)
    lines = [guarded for _, guarded in inventory_lines(crontab, crontab.lines[0], UTC)]
    assert [(line.guard, line.is_claiming, line.ask_reason) for line in lines] == [("leader-once", False, "")]


@pytest.mark.parametrize(
    ("cron", "command", "shell_argument"),
    [
        *((cron, "job \t ", b"job") for cron in (DEBIAN, CRONIE, BUSYBOX)),
        *((cron, "job caf\udce9 \xe9", b"job caf\xe9 \xc3\xa9") for cron in (DEBIAN, CRONIE, BUSYBOX)),
        *((cron, "job \u201ca\u201d\xa0", "job \u201ca\u201d\xa0".encode()) for cron in (DEBIAN, BUSYBOX)),
        *((cron, r"job +\%F", b"job +%F") for cron in (DEBIAN, CRONIE)),
        *((cron, "job +%F", b"job +") for cron in (DEBIAN, CRONIE)),
        *((cron, "job %input%more", b"job ") for cron in (DEBIAN, CRONIE)),
        *((cron, "job # a", b"job # a") for cron in (DEBIAN, CRONIE)),
        (DEBIAN, r"job a\\b \c \\%d", b"job a\\b \\c \\"),
        (CRONIE, r"job a\\b \c \\%d", rb"job a\\b \c \\"),
        (BUSYBOX, r"job +\%F %a \\b", rb"job +\%F %a \\b"),
        (BUSYBOX, "job  a # b", b"job  a"),
    ],
)
def test_job_name_is_that_of_the_text_which_cron_gives_to_the_shell(tree, cron, command, shell_argument):
    """The call computes the name from that text, without the doctor's corrections."""
    tree.write(f"* * * * * {OWN_COMMAND} is-leader && {command}\n", f"{SPOOL}/root")
    (line,) = scan(tree, cron=cron)
    text = os.fsencode(f"{OWN_COMMAND} is-leader && ") + shell_argument
    assert (line.job, line.is_claiming) == (job_name_for_line("root", "default", text), True)


@pytest.mark.parametrize("cron", [DEBIAN, CRONIE, BUSYBOX])
def test_line_that_ends_with_carriage_return_is_not_listed(tree, cron):
    """It is malformed, so its call only asks."""
    tree.write(f"* * * * * {OWN_COMMAND} is-leader && job\r\n", f"{SPOOL}/root")
    assert scan(tree, cron=cron) == ()


@pytest.fixture
def programs(tmp_path):
    """Provide a directory for each kind of `leader` that cron can find."""
    root, script = tmp_path / "programs", OWN_COMMAND.read_text()
    write_program(root / "wrapper/leader", f'#!/bin/sh\n{OWN_COMMAND} "$@"\n')
    write_program(root / "package/leader", script)
    for name, text in (("other", script), ("older", script.replace("LEADER_CRON_CALL", "X"))):
        write_program(root / name / "leader", text)
        write_program(root / name / "leader-python", "")
    for name, target in (("link", OWN_COMMAND), ("other-link", root / "other/leader"), ("broken", "gone")):
        (root / name).mkdir()
        (root / name / "leader").symlink_to(target)
    write_program(root / "plain/leader", "")
    (root / "plain/leader").chmod(0o644)
    (root / "directory/leader").mkdir(parents=True)
    return root


@pytest.mark.parametrize(
    ("path", "command", "claims"),
    [
        ("@link", G, True),
        ("@package", G, True),
        ("@missing:@broken", G, True),
        ("@link:@wrapper", G, True),
        ("@plain:@directory:@broken:@link", G, True),
        ("@plain:@directory:@broken:@wrapper:@link", G, False),
        ("@other", G, False),
        ("@other-link", G, False),
        ("@older", G, False),
        ("@wrapper", f"@link/{G}", True),
        ("@link", f"@wrapper/{G}", False),
        ("@link", f"PATH=@wrapper:$PATH {G}", False),
        ("@wrapper", f"export PATH=$PATH:@link; {G}", False),
        ("@wrapper", f"export PATH=@link:$PATH; {G}", True),
        ("@link", f"{G} && PATH=@wrapper a", True),
        ("@link", f"cd @wrapper && ./{G}", False),
        ("@link", f"~/wrapper/{G}", False),
        ("@link", f"$HOME/wrapper/{G}", False),
        ("@link", f"wrapper/{G}", False),
        ("@link", f". @older/activate && {G}", False),
        ("@link", f". @older/settings && {G}", True),
    ],
)
def test_line_asks_if_its_leader_is_a_wrapper_or_of_another_installation(
    tree, programs, path, command, claims
):
    """A missing command still claims, so that its runs are reported as missed."""
    tree.write(
        f"HOME={programs}\nPATH={path}\n* * * * * root {command} && job\n".replace("@", f"{programs}/")
    )
    assert decisions(scan(tree)) == [CLAIMS if claims else AskReason.OTHER_COMMAND]


def test_program_that_the_user_cannot_run_is_skipped(tree, programs):
    """So a personal line reveals nothing about files that its owner cannot see."""
    (programs / "wrapper").chmod(0o700)
    tree.write(f"PATH={programs}/wrapper\n@daily root {G} && job\n@daily daemon {G} && job\n")
    assert decisions(scan(tree)) == [AskReason.OTHER_COMMAND, CLAIMS]


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ("0 3 * * *", "0 3 * * *", AskReason.SAME_TEXT),
        ("*/10 * * * *", "*/15 * * * *", AskReason.SAME_TEXT),
        ("0 3 1 * *", "0 3 * * 1", AskReason.SAME_TEXT),
        ("0 3 1 * 1", "0 3 2 * *", AskReason.SAME_TEXT),
        ("0 3 2 * *", "0 3 1 * 1", AskReason.SAME_TEXT),
        ("0 3 * * 0", "0 3 * * 7", AskReason.SAME_TEXT),
        ("0 3 * * *", "CRON_TZ=Asia/Tokyo\n0 12 * * *", AskReason.SAME_TEXT),
        ("0 3 * * *", "1 3 * * *", CLAIMS),
        ("0 3 * * *", "0 4 * * *", CLAIMS),
        ("0 3 * * 0", "0 3 * * 1-6", CLAIMS),
        ("0 3 1 * *", "0 3 2 * *", CLAIMS),
        ("0 3 * 1 *", "0 3 * 2 *", CLAIMS),
    ],
)
def test_lines_with_same_text_ask_if_they_can_be_due_together(tree, first, second, expected):
    """One claim would stand for both runs."""
    tree.write(f"{PATH}{first} root {G} && job\n", "/etc/cron.d/a")
    tree.write(f"{PATH}{second} root {G} && job\n", "/etc/cron.d/b")
    assert decisions(scan(tree, cron=CRONIE)) == [expected] * 2


def test_line_asks_if_one_with_same_text_asks(tree):
    """The call at boot could not tell that it is not the scheduled one."""
    tree.write(f"{PATH}@daily root {G} && job\n@reboot root {G} && job\n@daily nobody {G} && job\n")
    assert decisions(scan(tree)) == [AskReason.SAME_TEXT, AskReason.SCHEDULE, CLAIMS]


def names(lines):
    """Return the name of each `is-leader` line, with "" for a generated one."""
    return ["" if looks_generated(line.job) else line.job for line in lines if line.guard == "is-leader"]


@pytest.mark.parametrize(
    ("file", "line", "name"),
    [
        ("/etc/cron.d/jobs", f"root LEADER_JOB=dump {G} && job", "dump"),
        ("/etc/cron.d/jobs", f"root A=1 LEADER_JOB='dump'; cd / && {G} && job", "dump"),
        ("/etc/cron.d/jobs", f"nobody LEADER_JOB=dump {G} && job", "dump"),
        (f"{SPOOL}/root", f"LEADER_JOB=dump {G} && job", "dump"),
        (f"{SPOOL}/nobody", f"LEADER_JOB=dump {G} && job", ""),
        ("/etc/cron.d/jobs", f"root LEADER_JOB=$NAME {G} && job", ""),
        ("/etc/cron.d/jobs", f"root LEADER_JOB=a$(b) {G} && job", ""),
        ("/etc/cron.d/jobs", f"root LEADER_JOB='a b' {G} && job", ""),
        ("/etc/cron.d/jobs", f"root cd / && LEADER_JOB=dump {G} && job", ""),
        ("/etc/cron.d/jobs", f"root {G} && job", ""),
    ],
)
def test_literal_name_at_start_of_protected_line_names_the_job(tree, file, line, name):
    """The line claims in any case. A setting on a line of its own names nothing."""
    tree.write(f"{PATH}LEADER_JOB=all\n@daily {line}\n", file)
    lines = scan(tree)
    assert (names(lines), decisions(lines)) == ([name], [CLAIMS])


@pytest.mark.parametrize(
    ("other", "expected_names"),
    [
        (f"0 4 * * * root LEADER_JOB=dump {G} && b", ["dump", "dump"]),
        (f"0 3 * * * root LEADER_JOB=dump {G} db && b", ["dump", "dump"]),
        (f"0 3 * * * root LEADER_JOB=dump {G} && b", ["", ""]),
        (f"0 4 * * * nobody LEADER_JOB=dump {G} && b", ["", ""]),
        (f"0 4 * * * root LEADER_JOB=dump {G} || b", ["", ""]),
        (f"0 3 * * * root LEADER_JOB=dump {G} && b &", ["", ""]),
        ("0 4 * * * root leader once dump -- b", [""]),
        (f"SHELL={OWN_COMMAND}-once\n0 3 * * * root LEADER_JOB=dump b", [""]),
    ],
)
def test_line_claims_under_generated_name_if_its_own_could_lose_runs(tree, other, expected_names):
    """That includes a name that an asking line has too, since its call would claim that name."""
    tree.write(f"{PATH}0 3 * * * root LEADER_JOB=dump {G} && a\n{other}\n")
    lines = scan(tree)
    assert names(lines) == expected_names
    assert lines[0].is_claiming
    assert lines[0].is_named == bool(expected_names[0])
    assert expected_names[0] or lines[0].job != lines[1].job


def test_named_lines_with_same_text_and_time_ask(tree):
    """Their generated names are equal too."""
    tree.write(PATH + f"@daily root LEADER_JOB=dump {G} && a\n" * 2)
    assert decisions(scan(tree)) == [AskReason.SAME_TEXT] * 2


def test_name_in_personal_crontab_does_not_take_runs_of_same_users_system_line(tree):
    """Both calls would claim the name, because they have the same user."""
    tree.write(f"{PATH}0 3 * * * nobody LEADER_JOB=dump {G} && a\n")
    tree.write(f"{PATH}0 4 * * * LEADER_JOB=dump {G} && b\n", f"{SPOOL}/nobody")
    lines = scan(tree)
    assert (names(lines), decisions(lines)) == (["", ""], [CLAIMS, CLAIMS])


def test_personal_crontab_does_not_affect_lines_of_other_users(tree):
    """Its owner can use their names, chosen or generated, without effect."""
    tree.write(f"{PATH}@daily root LEADER_JOB=dump {G} && a\n@daily root {G} && b\n")
    before = scan(tree)
    forms = "@daily leader once {} -- x\n", f"@daily LEADER_JOB={{}} {G} && x\n"
    tree.write(PATH + "".join(form.format(line.job) for form in forms for line in before), f"{SPOOL}/nobody")
    after = scan(tree)
    assert (after[:2], len(after), decisions(before)) == (before, 6, [CLAIMS, CLAIMS])


def test_every_reason_has_advice():
    """Otherwise it would be shown as that of another version."""
    assert set(ADVICE) == set(AskReason)


def test_line_from_an_older_agent_only_asks_without_a_reason(tree):
    """Its rows end before the items about claims."""
    tree.write(f"{PATH}@daily root {G} && job\n")
    document = json.loads(encode_inventory(CrontabInventory(scan(tree))))
    for length in (10, 13):
        text = json.dumps(document | {"lines": [document["lines"][0][:length]]})
        assert decisions(decode_inventory(text).lines) == [""]


@pytest.mark.parametrize(
    "command", [*AFTER_TEST, f"{G} && test -e x && job", f"A=1; {G} && test -e x && job"]
)
def test_test_before_the_guard_makes_a_line_conditional_but_excuses_no_exit_code(tree, command):
    """A run was claimed, so that test has passed, and the code 1 is the job's."""
    tree.write(f"{PATH}0 3 * * * root {command}\n")
    (line,) = scan(tree)
    expected = (True, ()) if command in AFTER_TEST else (False, (1,))
    assert (line.is_conditional, line.result_rules.harmless_codes) == expected


@pytest.mark.parametrize(
    ("times", "commands", "share_name"),
    [
        (("10 2 * * *", "0 3 * * *"), "ab", False),
        (("10 2 * * *", "40 2 * * *"), "ab", False),
        (("10 2 * * *", "0 3 * * *"), "aa", True),
        (("10 2 * * *", "1 3 * * *"), "ab", True),
        (("10 2 * * 0", "0 3 * * 1-6"), "ab", True),
    ],
)
def test_commands_share_no_name_if_summer_time_makes_them_due_together(times, commands, share_name):
    """Cron calls the lines of the skipped hour at its end. Both lines claim in any case."""
    zone = TimeZone("America/New_York", -5 * HOUR_MS, ((1_805_007_600_000, -4 * HOUR_MS),))
    lines = []
    for at, command in zip(times, commands, strict=True):
        crontab = load_crontab(
            "/etc/cron.d/app", f"{PATH}{at} root LEADER_JOB=dump {G} && {command}\n", HOST, ()
        )
        lines += [line for _, line in inventory_lines(crontab, crontab.guarded[0], zone)]
    assert [(line.job == "dump", line.is_claiming) for line in resolve_claims(lines)] == [
        (share_name, True)
    ] * 2


def test_line_of_a_second_account_with_one_id_has_the_name_that_its_guard_derives(tree, monkeypatch):
    """Hosting panels make such accounts. `jobs.users` has only the second one."""
    first = pwd.struct_passwd(("shop", "x", 4711, 33, "", "/", "/bin/sh"))
    monkeypatch.setattr(pwd, "getpwnam", lambda _name: first)
    monkeypatch.setattr(pwd, "getpwuid", lambda _uid: first)
    text = f"{PATH}0 3 * * * shop-deploy {G} && a\nSHELL=/usr/bin/leader-once\n0 3 * * * shop-deploy b\n"
    tree.write(text)
    lines = scan(tree, may_claim=lambda user: user in ("root", "shop-deploy"))
    names = [job_name_for_line("shop", "default", command) for command in (f"{G} && a".encode(), b"b")]
    assert [(line.job, line.user, line.may_claim) for line in lines] == [
        (name, "shop", True) for name in names
    ]


@pytest.mark.parametrize(("mode", "more"), [(0o644, ""), (0o600, "61 * * * * typo\n")])
def test_personal_crontab_that_cron_may_ignore_keeps_its_claims(tree, mode, more):
    """Cron may still run the version that it has loaded."""
    tree.write(f"{PATH}0 3 * * * {G} && job\n{more}", f"{SPOOL}/nobody", mode=mode)
    assert [line.is_personal for line in scan(tree)] == [True]


def test_hung_search_for_programs_leaves_them_unknown_and_the_lines_listed(tree, monkeypatch):
    """The program is on a hung network mount."""
    monkeypatch.setattr("leader.jobs.crontab.scanner.PROGRAMS_TIMEOUT_S", 0.1)
    tree.write(f"{PATH}0 3 * * * root {G} && /mnt/job\n")
    host = replace(HOST, has_program=lambda name, _path: name != "/mnt/job" or signal.pause())
    inventory = CrontabScanner(tree.root, host, ("default",), UTC, critical_findings).scan()
    assert (inventory.jobs_without_program, decisions(inventory.lines)) == (None, [CLAIMS])


def test_each_program_that_a_line_needs_is_listed_once():
    """A program that the line tests for may be absent on purpose."""
    command = f"{G} && /opt/sh -c /srv/a && /opt/sh -c /srv/b && test -x /srv/c && /srv/c"
    crontab = load_crontab("/etc/cron.d/app", f"{PATH}0 3 * * * root {command}\n", HOST, ())
    assert sorted(command_lookup.program_paths(crontab.guarded[0])) == ["/opt/sh", "/srv/a", "/srv/b"]
