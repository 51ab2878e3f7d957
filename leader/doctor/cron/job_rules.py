"""Rules for the identity, placement and output of crontab jobs.

`rule.py` explains the terms, such as `line.job`, `script.calls` and `edits`.
"""

import re
from collections.abc import Iterator

from leader.base.shell_parser import ShellCommandList, SimpleShellCommand
from leader.doctor import (
    CRITICAL,
    INFO,
    WARNING,
    DoctorFinding,
    Findings,
)
from leader.doctor.cron.claim_rules import find_script_guard
from leader.doctor.cron.rule import (
    Scope,
    ShellCommand,
    all_commands,
    format_line_numbers,
    rule,
)
from leader.jobs.crontab.guard_coverage import executed_commands
from leader.jobs.crontab.guarded_lines import (
    GUARDS,
    ParsedShellLine,
    command_name,
    local_commands,
    program_name,
    program_words,
    started_programs,
)
from leader.jobs.crontab.parser import CrontabLine, ParsedCrontab
from leader.jobs.crontab.syntax import ONCE_SHELL
from leader.jobs.crontab.task_names import RELEASE_PATH

SILENT_COMMANDS = {
    *("", "set", "export", "sleep", "umask", ".", "source", "[["),
    *("true", ":", "exit", "false", "cd", "mail", "mailx", "sendmail", "logger", "systemd-cat", "test", "["),
}
PER_MACHINE_PROGRAMS = {"anacron", "apt-get", "unattended-upgrade"}
SYSTEM_ARGUMENTS = {
    "run-parts": re.compile(r"/etc/(?:cron\.(?:hour|dai|week|month|year)ly|periodic/\w+)/?"),
    "logrotate": re.compile(r"/etc/logrotate\.(?:conf|d(?:/.*)?)"),
}
"""Programs that applications use too, with the arguments that make them maintain the machine."""
USUALLY_PER_MACHINE = {
    *SYSTEM_ARGUMENTS,
    *("reboot", "shutdown", "apt", "aptitude", "dnf", "yum", "zypper", "apk", "fstrim", "updatedb"),
    *("certbot", "puppet", "chef-client", "ansible-pull", "salt-call", "freshclam", "ntpdate"),
}
LOCAL_DIRECTORY = r"(?:/tmp|/var/(?:log|tmp|cache|crash|lib/php\w*))(?:/|\s|$)"
CLEANUP_ARGUMENTS = {
    **dict.fromkeys(("docker", "podman", "nerdctl"), re.compile(r"^\w+ prune\b")),
    **dict.fromkeys(("tmpwatch", "tmpreaper"), re.compile(rf"(?:^| ){LOCAL_DIRECTORY}")),
    # Not /tmp: a job often removes its own temporary files.
    **dict.fromkeys(("rm", "truncate"), re.compile(r"(?:^| )/var/(?:log|cache)/")),
    "find": re.compile(rf"^(?:-[HLP] )?(?:/\S* )*{LOCAL_DIRECTORY}"),
    "journalctl": re.compile(r"--vacuum-|--rotate"),
    "systemd-tmpfiles": re.compile(r"--clean"),
}
"""Programs with the arguments that make them free this machine's own disk."""
FIND_CLEANUP_ACTION = re.compile(r"\s-delete\b|(?:-exec|xargs)[^;|&]*[\s/](?:rm|rmdir|truncate|gzip)\b")
TEXT_COMMANDS = {"echo", "printf", "logger", "mail", "mailx", "grep", "cd", "ssh"}
"""Programs that do not run their arguments on this machine."""
HOSTNAME = re.compile(r"(?<![\w.-])hostname(?![\w./=-])")


@rule(Scope.LINES, needs_system_cron=True)
def check_per_machine_jobs(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report jobs that every machine needs, but that SHELL=leader-once restricts to the leader.

    Finding `crontab-every-node`: A guarded line seems to be meant for every node, like log rotation or a disk
    cleanup, but only the leader runs it. If one node is enough, a note needs no action.
    """
    impact = "below SHELL=…/leader-once it runs on only one node, and the others skip it silently"
    remedy = "keep lines for every node and lines for one node in two files, such as /etc/cron.d/cluster"
    if line.shell != ONCE_SHELL:
        return
    everything = all_commands(line.script) if line.script else ()
    # `echo reboot` and `ssh db reboot` do not maintain this machine.
    commands = [command for _, command in everything if command_name(command) not in TEXT_COMMANDS]
    programs = [*program_words(command, USUALLY_PER_MACHINE)[:1] for command in commands]
    # `@reboot`, which has no schedule, and `run-parts /etc/cron.daily` are certain. A program such as certbot
    # is only a hint.
    if line.entry.schedule is None or any(map(_maintains_machine, commands)):
        severity, summary = CRITICAL, "this line is meant for every node"
    elif crontab.name == "/etc/crontab":
        severity, summary = CRITICAL, "everything in /etc/crontab is meant for every node"
    elif programs:
        name = program_name(programs[0])
        severity, summary = INFO, f"this line runs {name}, so it may be meant for every node"
    elif HOSTNAME.search(line.entry.line, line.entry.start):
        severity, summary = INFO, "this line uses the host name, so it may be meant for every node"
    else:
        return
    yield DoctorFinding(severity, "crontab-every-node", summary, impact, remedy)


def _maintains_machine(command: SimpleShellCommand) -> bool:
    names = set(map(program_name, command.words))
    patterns = [SYSTEM_ARGUMENTS[name] for name in names & SYSTEM_ARGUMENTS.keys()]
    has_system_argument = any(pattern.fullmatch(word.text) for pattern in patterns for word in command.words)
    return has_system_argument or bool(names & PER_MACHINE_PROGRAMS)


@rule(Scope.GUARDED, is_advisory=True, needs_system_cron=True)
def check_cleanup_jobs(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report guarded commands that free the machine's own disk, such as `docker system prune`."""
    if name := next(_guarded_cleanups(line), ""):
        summary = f"this line cleans up with {name}, so it may be meant for every node"
        impact = "it runs only on the leader, so the other nodes are never cleaned"
        remedy = "unless the nodes share that storage, run it without a guard, from an unguarded file"
        yield DoctorFinding(INFO, "crontab-every-node", summary, impact, remedy)


def _guarded_cleanups(line: CrontabLine) -> Iterator[str]:
    """Yield the program of each cleanup command that followers skip."""
    if line.script is None:
        return
    for command in local_commands(line.script):
        for program in started_programs(command):
            name = program_name(program)
            arguments = " ".join(word.text for word in command.words if word.start > program.start)
            if name not in CLEANUP_ARGUMENTS or not CLEANUP_ARGUMENTS[name].search(arguments):
                continue
            # `find /tmp …` may only list files. A deletion can follow a pipe, so search the whole line.
            if name == "find" and not FIND_CLEANUP_ACTION.search(line.entry.line):
                continue
            # Followers skip a whole line under SHELL=leader-once (`line.job`). In another, they may still run
            # this command, as in `docker system prune; leader is-leader && job`.
            if line.job or id(command) not in executed_commands(line.script, is_leader=False):
                yield name


@rule(Scope.GUARDED)
def check_job_names(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report job names that change with each deploy or look like an option.

    Finding `crontab-job-name`: The job's name starts with a dash, so commands such as `leader jobs` take it
    for an option. Or it is generated from a release path, so each deploy makes a new job with an empty
    history.
    """
    if not line.job:
        return
    name = line.assignments.get("LEADER_JOB", "")
    if name.startswith("-"):
        summary = f"the job name {name} starts with a dash"
        impact = f"commands such as `leader jobs {name}` read it as an option"
        remedy = "start the name with a letter or a digit"
    elif not name and (release := RELEASE_PATH.search(line.entry.line, line.entry.start)):
        summary = f"the generated job name depends on the release path {release[0]}"
        impact = "each deploy creates a new job, and nodes on different releases do not share its runs"
        remedy = "name it at the start of the line: LEADER_JOB=NAME COMMAND"
    else:
        return
    yield DoctorFinding(WARNING, "crontab-job-name", summary, impact, remedy)


@rule(Scope.FILE)
def check_unguarded(crontab: ParsedCrontab) -> Findings:
    """Report crontab lines that have no leadership check and therefore run on every node.

    Finding `crontab-unguarded`: Some lines have no guard, so every node runs them. If that is intended, as
    for log rotation, there is nothing to do.
    """
    # The launcher, `leader job catch-up`, needs no guard, and `check_guards_in_scripts` reports a guard
    # inside a script.
    others = [it for it in crontab.lines if not (it.is_guarded or it.is_launcher or find_script_guard(it))]
    if not others:
        return
    summary = f"{format_line_numbers(others)} without is-leader, run or once"
    impact = "these run on every node, unless their programs check who leads"
    remedy = "leave them if they belong on every node; else put leader is-leader && before the command"
    # One SHELL=leader-once saves work only for several lines, and not every cron honors SHELL.
    if len(others) > 1 and crontab.host.cron.supports_shell:
        remedy += f", or all of them into a file of their own below SHELL={crontab.host.once_shell}"
    yield DoctorFinding(INFO, "crontab-unguarded", summary, impact, remedy, number=others[0].number)


@rule(Scope.FILE, needs_system_cron=True)
def check_mailed_output(crontab: ParsedCrontab) -> Findings:
    """Report the lines whose output cron sends by mail, unless `leader job logs` shows it after a failure.

    Finding `crontab-mailed`: Only cron's mail gets a job's output, so the output is lost on a node that
    cannot send mail. If all nodes can, there is nothing to do.
    """
    if not (mailing := [line for line in crontab.lines if _is_mailed(crontab, line)]):
        return
    summary, number = f"cron mails the output of {format_line_numbers(mailing)}", mailing[0].number
    impact, keep = "without a mail system on each node it is lost", "redirect it (>>FILE 2>&1)"
    # A redirection would hide the output of a `once` job from `leader job logs`.
    if any(line.once_jobs for line in mailing):
        keep = "run `leader config set jobs.keep_output true` on every node"
    # Somebody who has set a recipient wants the mail, so do not suggest turning it off.
    if any(setting.name == "MAILTO" and setting.value for setting in crontab.crontab.settings):
        remedy = f"check that every node can send mail, or {keep}"
    else:
        remedy = f'{keep}, or put this above line {number}: MAILTO=""'
    yield DoctorFinding(INFO, "crontab-mailed", summary, impact, remedy, number=number)


def _is_mailed(crontab: ParsedCrontab, line: CrontabLine) -> bool:
    """Return whether a line uses `leader`, and has output that only cron's mail would keep."""
    is_mail_off = line.entry.settings.get("MAILTO") == "" or line.entry.mails_only_failures
    is_kept = line.once_jobs and crontab.host.keeps_output  # `leader job logs` shows it
    # A line uses `leader` by calling it, or through SHELL=leader-once (`line.job`).
    if line.script is None or not (line.calls or line.job) or is_mail_off or is_kept:
        return False
    return _has_output(line.script, line.script.tree)


def _has_output(script: ParsedShellLine, commands: ShellCommandList) -> bool:
    """Return whether any command's output goes to cron. In `a | b`, only that of b can."""
    return any(_writes_to_cron(script, pipeline.parts[-1]) for pipeline in commands.pipelines)


def _writes_to_cron(script: ParsedShellLine, command: ShellCommand) -> bool:
    """Return whether a command may print to cron's standard output, as `job` does, but not `job > FILE`."""
    if any(redirect.startswith((">", "1>", "&>")) for redirect in command.redirects):
        return False
    if not isinstance(command, SimpleShellCommand):  # braces, a loop or an `if`
        return any(_has_output(script, body) for body in command.lists)
    if nested := script.nested.get(id(command)):  # the script in `sh -c 'job'` or `leader once a -- job`
        return _has_output(nested, nested.tree)
    # A guard such as `leader is-leader` is silent, but another `leader` command, such as `status`, is not.
    call = script.calls.get(id(command))
    return not (call and call.name in GUARDS) and command_name(command) not in SILENT_COMMANDS
