"""The shell path of `leader is-leader`: a valid lease file exits with 0, and all else goes to Python.

So does a call by the shell of a crontab line, which may have to claim its run.
"""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.e2e.lease_files import FAULTS, UNTIL, Fault, valid_fields, write
from tests.e2e.shells import FALLBACK_EXIT_CODE, SCRIPT, SHELLS, Script
from tests.support.agents import short_directory
from tests.support.processes import run

needs_shells = pytest.mark.needs("dash", "bash", "busybox")
NOBODY = ("setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups", "--")
"""A command prefix that switches to an unprivileged user."""

each_shell = pytest.mark.parametrize("shell", SHELLS, ids=lambda shell: shell[0])


@pytest.fixture
def tmp_path() -> Iterator[Path]:
    """Return a directory that other users can enter."""
    with short_directory() as directory:
        directory.chmod(0o755)
        yield directory


@pytest.fixture
def leases(path: Path) -> Path:
    """Create the directory for the agent's lease files."""
    directory = path.with_name(f"{path.name}.leases")
    directory.mkdir()
    return directory


@pytest.fixture
def script(tmp_path: Path) -> Script:
    """Return a copy of the script, next to a stub for Python."""
    return Script(tmp_path / "bin")


def environment(path: Path) -> dict[str, str]:
    """Return the variable that names the agent's socket."""
    return {"LEADER_SOCKET": str(path)}


@needs_shells
@each_shell
def test_valid_lease_file_exits_0_silently(
    script: Script, path: Path, leases: Path, shell: Sequence[str]
) -> None:
    """No other process is started, for the default election or a named one."""
    write(leases, valid_fields())
    write(leases, valid_fields("re_ports-2.x"))
    assert script("is-leader", by=shell, **environment(path)).said_yes
    assert script("is-leader", "re_ports-2.x", by=shell, **environment(path)).said_yes
    assert not script("is-leader", "reports", by=shell, **environment(path)).said_yes


@needs_shells
@each_shell
@pytest.mark.parametrize("fault", FAULTS, ids=lambda fault: fault.name)
def test_invalid_lease_file_falls_back_to_python(
    script: Script, path: Path, leases: Path, shell: Sequence[str], fault: Fault
) -> None:
    """The script neither decides nor prints a shell error."""
    fault.make(leases, valid_fields())
    assert not script("is-leader", by=shell, **environment(path)).said_yes


MUTATIONS = {
    "single file": ("[ $# = 1 ] || return", ":"),
    "field count": ("[ $# = 7 ] || return", ":"),
    "numeric fields": ("in *[!0-9]*) return 1 ;; esac", "in *) ;; esac"),
    "thread exists": ('<"/proc/$thread/comm" && ', '<"/proc/$thread/comm" || exit 0; '),
    "thread name": ('[ "$name" = "$sign" ] || return', ":"),
    "start time": ('[ "$since" -le "$now" ] && ', ""),
    "expiry": (' && [ "$now" -lt "$until" ] || return', " || return"),
    "file not empty": ('[ -s "$lease" ]', '[ -f "$lease" ]'),
}
"""For each check, the replacement that removes it from the script."""


@pytest.mark.parametrize("left_out", MUTATIONS)
def test_removing_any_script_check_accepts_an_invalid_lease_file(
    tmp_path: Path, path: Path, leases: Path, left_out: str
) -> None:
    """This shows that each check is needed and tested."""
    old, new = MUTATIONS[left_out]
    text = SCRIPT.read_text()
    assert text.count(old) == 1
    mutant = Script(tmp_path / "bent", text.replace(old, new))
    for fault in FAULTS:
        fault.make(leases, valid_fields())
        ended = mutant("is-leader", **environment(path))
        for lease in leases.iterdir():
            lease.unlink()
        if ended.code != FALLBACK_EXIT_CODE:
            return
    pytest.fail("the script rejects every faulty lease file without this check")


@needs_shells
@each_shell
def test_lease_file_revoked_during_check_falls_back_to_python(
    tmp_path: Path, path: Path, leases: Path, shell: Sequence[str]
) -> None:
    """The file is removed, renamed or emptied just before the script reads the clock."""
    text = SCRIPT.read_text()
    clock = "IFS='. ' read -r seconds"
    assert text.count(clock) == 1
    for change in ('rm "$lease"', 'mv "$lease" "$lease~"', ': >"$lease"'):
        write(leases, valid_fields())
        meanwhile = Script(tmp_path / "meanwhile", text.replace(clock, f"{change}\n    {clock}"))
        assert not meanwhile("is-leader", by=shell, **environment(path)).said_yes
        for lease in leases.iterdir():
            lease.unlink()


def test_removing_final_file_check_accepts_revoked_lease(tmp_path: Path, path: Path, leases: Path) -> None:
    """This shows that the check is needed and tested."""
    text = SCRIPT.read_text().replace("IFS='. ' read", "rm \"$lease\"\n    IFS='. ' read")
    assert text.count('[ -s "$lease" ]') == 1
    write(leases, valid_fields())
    mutant = Script(tmp_path / "bent", text.replace('[ -s "$lease" ]', ":"))
    assert mutant("is-leader", **environment(path)).said_yes


@needs_shells
@each_shell
@pytest.mark.parametrize(
    "arguments",
    [
        (),
        ("status",),
        ("is-leader", "--verbose"),
        ("is-leader", "--for", "1s"),
        ("is-leader", "default", "--timeout=1s"),
        ("is-leader", "--", "default"),
        ("is-leader", ""),
        ("is-leader", "-"),
        ("is-leader", "a b"),
        ("is-leader", "../leases/default"),
        ("is-leader", "*"),
        ("is-leader", ".hidden"),
        ("is-leader", "näme"),
        ("is-leader", "new\nline"),
        ("run", "--", "sh", "-c", "echo  'a  b' \"$HOME\" \\*", ""),
    ],
)
def test_other_arguments_are_passed_to_python_unchanged(
    script: Script, path: Path, leases: Path, shell: Sequence[str], arguments: tuple[str, ...]
) -> None:
    """This covers options, odd names and other commands, with spaces, quotes and empty arguments."""
    write(leases, valid_fields())
    ended = script(*arguments, by=shell, **environment(path))
    assert not ended.said_yes
    assert ended.output == "".join(f"{word}\n" for word in arguments or ("",))


@needs_shells
@each_shell
def test_inherited_shell_variables_and_options_do_not_affect_result(
    script: Script, path: Path, leases: Path, shell: Sequence[str]
) -> None:
    """This includes variables with the same names as the script's own."""
    write(leases, valid_fields())
    odd = {"IFS": "/1", "CDPATH": "/usr", "ENV": "/nowhere", "POSIXLY_CORRECT": "1", "rest": "x", "now": "0"}
    for more in (
        odd,
        {"SHELLOPTS": "errexit:nounset:noglob"},
        {"BASH_ENV": "/nowhere"},
        {"LC_ALL": "C.UTF-8"},
    ):
        assert script("is-leader", by=shell, **environment(path), **more).said_yes
        assert not script("is-leader", "other", by=shell, **environment(path), **more).said_yes
    for option in ("-e", "-u", "-f", "-eu"):
        assert script("is-leader", by=(*shell, option), **environment(path)).said_yes
        assert not script("is-leader", "other", by=(*shell, option), **environment(path)).said_yes


@needs_shells
@each_shell
def test_election_names_are_case_sensitive(
    script: Script, path: Path, leases: Path, shell: Sequence[str]
) -> None:
    """This holds even if the caller turns on bash's case-insensitive globbing."""
    write(leases, valid_fields("Reports"))
    asked = environment(path) | {"BASHOPTS": "nocaseglob:nocasematch"}
    assert script("is-leader", "Reports", by=shell, **asked).said_yes
    assert not script("is-leader", "reports", by=shell, **asked).said_yes


@needs_shells
@each_shell
@pytest.mark.parametrize("ending", [">&-", "2>&-", "<&-", "<&- >&- 2>&-", ">/dev/full 2>&1"])
def test_closed_or_full_streams_do_not_change_exit_code(
    script: Script, path: Path, leases: Path, shell: Sequence[str], ending: str
) -> None:
    """The result is only in the exit code."""
    write(leases, valid_fields())
    for election, code in (("default", 0), ("other", FALLBACK_EXIT_CODE)):
        line = f"exec {' '.join(shell)} {script.path} is-leader {election} {ending}"
        done = subprocess.run(["sh", "-c", line], env=os.environ | environment(path), timeout=30, check=False)
        assert done.returncode == code


TRY_SOCKET_LOCATIONS = """
import itertools, os, pathlib, shutil, subprocess, sys
from leader.base.paths import choose_client_socket
script, name, base = sys.argv[1:]
subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)
places = {
    "LEADER_SOCKET": (None, "", f"{base}/one/x.sock"),
    "LEADER_RUNTIME_DIR": (None, "", f"{base}/two"),
    "XDG_RUNTIME_DIR": (None, "", f"{base}/three", f"{base}/unused"),
}
system = pathlib.Path("/run/leader")
for there in ("nothing", "a directory", "a socket"):
    system.mkdir() if there == "a directory" else None
    (system / "leader.sock").touch() if there == "a socket" else None
    for values in itertools.product(*places.values()):
        environment = {name: value for name, value in zip(places, values) if value is not None}
        socket = choose_client_socket(environment)
        leases = pathlib.Path(f"{socket}.leases")
        leases.mkdir(parents=True)
        (leases / name).write_text("\\n")
        done = subprocess.run(["sh", script, "is-leader"], env={"PATH": os.defpath, **environment})
        shutil.rmtree(leases)
        if there == "nothing" and socket.startswith(str(system)):
            system.rmdir()
        shutil.rmtree(f"{base}/unused/leader", ignore_errors=True)
        print(there, socket, done.returncode)
"""


@pytest.mark.needs("root", "unshare")
def test_script_resolves_same_socket_path_as_python(tmp_path: Path, script: Script) -> None:
    """Each variable is set, empty or absent, with and without a system agent, and one of the user.

    If the system directory exists but its socket is not visible, this user may lack access: Python decides.
    """
    name = ":".join(valid_fields())
    (tmp_path / "three/leader").mkdir(parents=True)
    (tmp_path / "unused").mkdir()
    command = [
        "unshare",
        "-m",
        sys.executable,
        "-c",
        TRY_SOCKET_LOCATIONS,
        str(script.path),
        name,
        str(tmp_path),
    ]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True)
    told = [line.rsplit(" ", 2) for line in done.stdout.splitlines() if len(line.split()) > 1]
    assert len(told) == 108
    for there, socket, code in told:
        in_doubt = there == "a directory" and socket == f"{tmp_path}/three/leader/leader.sock"
        assert int(code) == (FALLBACK_EXIT_CODE if in_doubt else 0), (there, socket)
    assert {socket for _, socket, _ in told} == {
        "/run/leader/leader.sock",
        f"{tmp_path}/one/x.sock",
        f"{tmp_path}/two/leader.sock",
        f"{tmp_path}/three/leader/leader.sock",
        f"{tmp_path}/unused/leader/leader.sock",
    }


@pytest.mark.needs("root", "unshare")
@needs_shells
@each_shell
@pytest.mark.parametrize("foreign", ["directory", "directory/leader", "link", "link/"])
def test_script_ignores_lease_file_in_another_users_runtime_directory(
    tmp_path: Path, script: Script, shell: Sequence[str], foreign: str
) -> None:
    """The system's agent is stopped, and root has inherited that user's `XDG_RUNTIME_DIR`."""
    leases = tmp_path / "directory/leader/leader.sock.leases"
    leases.mkdir(parents=True)
    write(leases, valid_fields())
    (tmp_path / "link").symlink_to("directory")
    line = f"mount -t tmpfs none /run && exec {' '.join(shell)} {script.path} is-leader"

    def exit_code(directory: str) -> int:
        variables = {"PATH": os.environ["PATH"], "XDG_RUNTIME_DIR": f"{tmp_path}/{directory}"}
        command = ["unshare", "-m", "sh", "-c", line]
        return subprocess.run(command, env=variables, timeout=30, check=False).returncode

    assert exit_code("directory") == 0
    os.lchown(tmp_path / foreign, 65_534, 65_534)
    assert exit_code(foreign.removesuffix("/leader")) == FALLBACK_EXIT_CODE


def in_namespaces(path: Path, unshare: str, change: str) -> list[str]:
    """Return a command prefix that enters new namespaces and runs `change` in them."""
    return ["unshare", *unshare.split(), "sh", "-ec", f'{change}; exec "$@"', str(path)]


@pytest.mark.needs("root", "unshare", "setpriv")
@pytest.mark.parametrize(
    ("unshare", "change"),
    [
        ("--mount", "echo 1.00 1.00 >u; mount --bind u /proc/uptime"),
        ("--mount", "echo 99999999.00 1.00 >u; mount --bind u /proc/uptime"),
        ("--mount", "echo soon >u; mount --bind u /proc/uptime"),
        ("--mount", ": >u; mount --bind u /proc/uptime"),
        ("--mount", "mount -t tmpfs none /proc"),
        ("--mount", f'mount -t proc -o hidepid=2 proc /proc; set -- {" ".join(NOBODY)} "$@"'),
        ("--time --boottime 1 --fork", ":"),
        ("--time --boottime 100000 --fork", ":"),
        ("--pid --fork --mount-proc", ":"),
    ],
)
def test_foreign_clock_or_process_namespace_falls_back_to_python(
    tmp_path: Path, script: Script, path: Path, leases: Path, unshare: str, change: str
) -> None:
    """A container can share the lease directory without sharing the agent's clock or processes."""
    write(leases, valid_fields())
    assert script("is-leader", **environment(path)).said_yes
    command_prefix = in_namespaces(tmp_path, unshare, f"cd {tmp_path}; {change}")
    assert not script("is-leader", command_prefix=command_prefix, **environment(path)).said_yes


@pytest.mark.needs("root", "setpriv")
def test_unreadable_lease_directory_falls_back_to_python(script: Script, path: Path, leases: Path) -> None:
    """The shell prints no error."""
    write(leases, valid_fields())
    assert script("is-leader", command_prefix=NOBODY, **environment(path)).said_yes
    for mode in (0o711, 0o744, 0o700):
        leases.chmod(mode)
        assert not script("is-leader", command_prefix=NOBODY, **environment(path)).said_yes


@pytest.mark.needs("root", "prlimit", "dash", "busybox")
@pytest.mark.parametrize("shell", [SHELLS[0], SHELLS[2]], ids=lambda shell: shell[0])
def test_fork_failure_resolving_symlink_gives_the_commands_error_code(
    script: Script, tmp_path: Path, shell: Sequence[str]
) -> None:
    """Resolving the link needs a process; the shell alone would exit with 2.

    bash is omitted: it retries long.
    """
    (tmp_path / "link").symlink_to(script.path)
    script.path = tmp_path / "link"
    limited = (*NOBODY, "prlimit", "--nproc=0")
    for command, code in {
        "is-leader": 3,
        "run": 75,
        "once": 75,
        "fence": 75,
        "health": 3,
        "health --live": 1,
    }.items():
        ended = script(*command.split(), by=shell, command_prefix=limited)
        assert (ended.code, ended.output) == (code, "")
        assert "fork" in ended.stderr


@needs_shells
@each_shell
def test_python_program_is_found_through_symlinks_and_spaces(tmp_path: Path, shell: Sequence[str]) -> None:
    """This covers `ln -s /opt/leader/bin/leader /usr/local/bin`, another name, and a chain of links."""
    program = Script(tmp_path / "a place")
    python = tmp_path / "a place/leader-python"
    python.write_text(f"#!{tmp_path}/a place/sh\n" + python.read_text().partition("\n")[2])
    (tmp_path / "a place/sh").symlink_to("/bin/sh")
    (tmp_path / "first").symlink_to(program.path)
    (tmp_path / "second").symlink_to("first")
    for name in ("first", "second", "a place/leader"):
        program.path = tmp_path / name
        assert program("status", "a  b", by=shell).output == "status\na  b\n"


@needs_shells
@each_shell
def test_symlink_is_resolved_with_any_caller_path(
    script: Script, tmp_path: Path, shell: Sequence[str]
) -> None:
    """A crontab may set PATH to only its own directory."""
    (tmp_path / "link").symlink_to(script.path)
    script.path = tmp_path / "link"
    by = (shutil.which(shell[0]) or "", *shell[1:])
    assert script("status", by=by, PATH="/nowhere").output == "status\n"


# Calls by cron's shell.

LINE = "leader is-leader && true"
YES, ASKS_AGENT = "yes", "asks the agent"


class CronLines:
    """Runs lines as cron does, on a machine where one shell is `sh`. The node leads, and has claiming lines.

    The script knows a process only by its name, so a link to `timeout` serves as the daemon.
    """

    def __init__(self, script: Script, path: Path, leases: Path, shell: Sequence[str]) -> None:
        self.directory = script.path.parent
        self.variables = {"PATH": f"{self.directory}:{os.defpath}", **environment(path)}
        self.line_list = path.with_name(f"{path.name}.lines")
        self.line_list.write_text("job default root\n")
        fields = valid_fields(left_s=600)
        self.lease = write(leases, fields)
        self.recognized = f"LEADER_CRON_CALL={fields[UNTIL]}"
        """The result of a call that is passed to Python as cron's, with the end of the lease."""
        self.sh = self.link("sh", shell[0])
        script.path.write_text(f"#!{self.sh}\n" + script.path.read_text().partition("\n")[2])

    def link(self, name: str, program: str) -> str:
        """Return a path under which the program's processes have this name."""
        path = self.directory / "links" / name
        if not path.is_symlink():
            path.parent.mkdir(exist_ok=True)
            path.symlink_to(shutil.which(program) or program)
        return str(path)

    def run(self, line: str = LINE, parent: str = "cron", prefix: Sequence[str] = ()) -> str:
        """Run a line in a shell whose parent has this name. `prefix` comes between the two."""
        return self.result_of(self.link(parent, "timeout"), "60", *prefix, self.sh, "-c", line)

    def result_of(self, *command: str) -> str:
        """Run a command that calls the script. Return `YES`, `ASKS_AGENT` or the variable for Python."""
        done = run(list(command), self.variables)
        assert done.stderr == ""
        if not done.output:
            assert done.code == 0
            return YES
        last = done.output.splitlines()[-1]
        return last if last.startswith("LEADER_CRON_CALL=") else ASKS_AGENT


@pytest.fixture(params=SHELLS, ids=lambda shell: shell[0])
def cron(request: pytest.FixtureRequest, script: Script, path: Path, leases: Path) -> CronLines:
    """Return a runner of crontab lines for each shell."""
    return CronLines(script, path, leases, request.param)


@needs_shells
def test_call_by_crons_shell_goes_to_python_despite_a_valid_lease(cron: CronLines) -> None:
    """This covers each daemon's name, and the forms in which a copy of the shell makes the call."""
    for daemon in ("cron", "crond", "busybox"):
        assert cron.run(parent=daemon) == cron.recognized, daemon
    cron.variables["LEADER"] = "leader"
    for line in (
        "if leader is-leader; then true; fi",
        "leader is-leader default || exit 0; true",
        "cd / && $LEADER is-leader && true",
        "LEADER_JOB=job nice leader is-leader && true",
        "(leader is-leader && true) | cat",
        "( (leader is-leader && true) 2>&1; true ) | cat",
    ):
        assert cron.run(line) == cron.recognized, line


@needs_shells
def test_call_by_crons_shell_without_a_lease_passes_0_to_python(cron: CronLines) -> None:
    """A follower's call must wait for the run. The end of an expired lease is not passed either."""
    cron.lease.unlink()
    assert cron.run() == "LEADER_CRON_CALL=0"
    write(cron.lease.parent, valid_fields(left_s=-0.5))
    assert cron.run() == "LEADER_CRON_CALL=0"


@needs_shells
def test_call_by_crons_shell_keeps_its_yes_if_python_is_gone(cron: CronLines) -> None:
    """The job continues on the leader, as it does outside cron. Without a lease, the error remains."""
    (cron.directory / "leader-python").write_text("#!/nonexistent/python\n")
    assert cron.run() == YES
    cron.lease.unlink()
    assert run([cron.link("cron", "timeout"), "60", cron.sh, "-c", LINE], cron.variables).code == 3


@needs_shells
def test_call_under_cron_only_asks_if_its_parent_is_not_the_lines_shell(cron: CronLines) -> None:
    """The parent is cron itself, a wrapper, a script, or a shell that a wrapper has started."""
    job = cron.directory / "job.sh"
    job.write_text(f"#!{cron.sh}\n{LINE}\n")
    job.chmod(0o755)
    timeout = shutil.which("timeout")  # BusyBox's own would not stay as the parent
    for line in (
        "exec leader is-leader",
        f"{timeout} 60 {LINE}",
        "job.sh && true",
        f"{cron.sh} {job} && true",
        f"{timeout} 60 {cron.sh} -c '{LINE}'",
    ):
        assert cron.run(line) == YES, line


@needs_shells
def test_shell_that_cron_has_not_started_only_asks(cron: CronLines) -> None:
    """The same text gets the script's yes, and without a lease it is an ordinary request."""
    for parent in ("sshd", "anacron", "supercronic", "cronjob"):
        assert cron.run(parent=parent) == YES, parent
    cron.lease.unlink()
    assert cron.run(parent="sshd") == ASKS_AGENT


@needs_shells
def test_call_by_crons_shell_only_asks_if_the_line_list_is_empty_or_missing(cron: CronLines) -> None:
    """No line claims then, so the leader's call starts no Python."""
    cron.line_list.write_text("")
    assert cron.run() == YES
    cron.line_list.unlink()
    assert cron.run() == YES
    cron.lease.unlink()
    assert cron.run() == ASKS_AGENT


@needs_shells
def test_call_with_an_option_only_asks_under_cron(cron: CronLines) -> None:
    """Python is not told that the caller is cron's shell."""
    for arguments in ("--quiet", "--timeout 5s", "default --for=1s", "-- default"):
        assert cron.run(f"leader is-leader {arguments} && true") == ASKS_AGENT, arguments


@needs_shells
def test_inherited_cron_call_variable_is_not_passed_to_python(cron: CronLines) -> None:
    """Python would take its value for the end of a lease that the script has checked."""
    cron.variables["LEADER_CRON_CALL"] = "9" * 12
    assert cron.run() == cron.recognized
    cron.lease.unlink()
    assert cron.run() == "LEADER_CRON_CALL=0"
    assert cron.run(parent="sshd") == ASKS_AGENT
    assert cron.run("leader is-leader --quiet && true") == ASKS_AGENT


@pytest.mark.needs("root", "unshare", "setpriv")
@needs_shells
@pytest.mark.parametrize("hidepid", [1, 2])
def test_shell_whose_parent_is_hidden_by_hidepid_counts_as_crons(cron: CronLines, hidepid: int) -> None:
    """The user cannot see cron, nor the agent's thread that would prove the lease."""
    hidden = in_namespaces(cron.directory, "--mount", f"mount -t proc -o hidepid={hidepid} proc /proc")
    assert cron.run(prefix=(*hidden, *NOBODY)) == "LEADER_CRON_CALL=0"
    assert cron.run("(leader is-leader && true) | cat", prefix=(*hidden, *NOBODY)) == "LEADER_CRON_CALL=0"
    assert cron.run(parent="sshd", prefix=NOBODY) == YES


@pytest.mark.needs("root", "unshare")
@needs_shells
def test_shell_whose_parent_is_outside_the_container_only_asks(cron: CronLines) -> None:
    """As with `docker exec app sh -c …`, its parent is 0. That process is invisible too, but is not cron."""
    assert cron.run(prefix=("unshare", "--pid", "--fork", "--mount-proc")) == ASKS_AGENT
