"""Rules for the identity, placement and output of crontab jobs."""

import re
from collections.abc import Iterator

from leader.base.shell_parser import ShellCommandList, SimpleShellCommand
from leader.doctor.cron.claim_rules import find_script_guard
from leader.doctor.cron.finding import CRITICAL, INFO, WARNING, CrontabFinding, format_line_numbers
from leader.jobs.crontab.guard_coverage import executed_commands
from leader.jobs.crontab.guarded_lines import (
    GUARDS,
    ParsedShellLine,
    command_name,
    local_commands,
    program_name,
    program_words,
    simple_commands,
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


def check_per_machine_jobs(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report jobs that every machine needs, but that SHELL=leader-once restricts to the leader."""
    impact = "below SHELL=…/leader-once it runs on only one node, and the others skip it silently"
    remedy = "keep lines for every node and lines for one node in two files, such as /etc/cron.d/cluster"
    for line in crontab.lines:
        if line.shell != ONCE_SHELL:
            continue
        commands = _local_commands(line)
        programs = [*program_words(command, USUALLY_PER_MACHINE)[:1] for command in commands]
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
            continue
        yield CrontabFinding(severity, "crontab-every-node", line.entry.number, summary, impact, remedy)


def _local_commands(line: CrontabLine) -> list[SimpleShellCommand]:
    scripts = line.script.all_scripts() if line.script else ()
    commands = (command for script in scripts for command, _ in simple_commands(script.tree))
    return [command for command in commands if command_name(command) not in TEXT_COMMANDS]


def _maintains_machine(command: SimpleShellCommand) -> bool:
    names = set(map(program_name, command.words))
    patterns = [SYSTEM_ARGUMENTS[name] for name in names & SYSTEM_ARGUMENTS.keys()]
    has_system_argument = any(pattern.fullmatch(word.text) for pattern in patterns for word in command.words)
    return has_system_argument or bool(names & PER_MACHINE_PROGRAMS)


def check_cleanup_jobs(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report guarded commands that free the machine's own disk, such as `docker system prune`."""
    for line in crontab.guarded:
        if name := next(_guarded_cleanups(line), ""):
            summary = f"this line cleans up with {name}, so it may be meant for every node"
            impact = "it runs only on the leader, so the other nodes are never cleaned"
            remedy = "unless the nodes share that storage, run it without a guard, from an unguarded file"
            yield CrontabFinding(INFO, "crontab-every-node", line.entry.number, summary, impact, remedy)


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
            if name == "find" and not FIND_CLEANUP_ACTION.search(line.entry.line):
                continue
            if line.job or id(command) not in executed_commands(line.script, is_leader=False):
                yield name


def check_job_names(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report job names that change with each deploy or look like an option."""
    for line in crontab.guarded:
        if not line.job:
            continue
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
            continue
        yield CrontabFinding(WARNING, "crontab-job-name", line.entry.number, summary, impact, remedy)


def check_unguarded(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report crontab lines that have no leadership check and therefore run on every node."""
    others = [
        line for line in crontab.lines if not (line.is_guarded or line.is_launcher or find_script_guard(line))
    ]
    if not others:
        return
    summary = f"{format_line_numbers(others)} without is-leader, run or once"
    remedy = "leave them if they belong on every node; else put leader is-leader && before the command"
    if len(others) > 1 and crontab.host.cron.supports_shell:
        remedy += f", or all of them into a file of their own below SHELL={crontab.host.once_shell}"
    yield CrontabFinding(
        INFO,
        "crontab-unguarded",
        others[0].entry.number,
        summary,
        "these run on every node, unless their programs check who leads",
        remedy,
    )


def check_mailed_output(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report the lines whose output cron sends by mail, unless `leader job logs` shows it after a failure."""
    mailing = [
        line
        for line in crontab.lines
        if (line.calls or line.job)
        and line.script
        and line.entry.settings.get("MAILTO") != ""
        and not line.entry.mails_only_failures
        and not (line.once_jobs and crontab.host.keeps_output)
        and _has_output(line.script, line.script.tree)
    ]
    if mailing:
        number = mailing[0].entry.number
        summary, impact = (
            f"cron mails the output of {format_line_numbers(mailing)}",
            "without a mail system on each node it is lost",
        )
        # A redirection would hide the output of a `once` job from `leader job logs`.
        keep = (
            "run `leader config set jobs.keep_output true` on every node"
            if any(line.once_jobs for line in mailing)
            else "redirect it (>>FILE 2>&1)"
        )
        if any(setting.name == "MAILTO" and setting.value for setting in crontab.crontab.settings):
            remedy = f"check that every node can send mail, or {keep}"
        else:
            remedy = f'{keep}, or put this above line {number}: MAILTO=""'
        yield CrontabFinding(INFO, "crontab-mailed", number, summary, impact, remedy)


def _has_output(script: ParsedShellLine, commands: ShellCommandList) -> bool:
    """Return whether any command's output goes to cron without redirection."""
    for pipeline in commands.pipelines:
        last = pipeline.parts[-1]
        if any(redirect.startswith((">", "1>", "&>")) for redirect in last.redirects):
            continue
        if not isinstance(last, SimpleShellCommand):
            if any(_has_output(script, body) for body in last.lists):
                return True
            continue
        nested, call = script.nested.get(id(last)), script.calls.get(id(last))
        if nested:
            if _has_output(nested, nested.tree):
                return True
        elif (call is None or call.name not in GUARDS) and command_name(last) not in SILENT_COMMANDS:
            return True
    return False


RULES = (check_per_machine_jobs, check_cleanup_jobs, check_job_names, check_unguarded, check_mailed_output)
