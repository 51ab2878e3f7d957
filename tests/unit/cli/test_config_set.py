"""`leader config set` and `unset` on real files, without an agent. A script takes the place of ssh."""

import errno
import fcntl
import os
import shlex
import struct
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from typer.testing import CliRunner

from leader.admin.reconfigure import edit_lock, setting_host
from leader.admin.reconfigure.setting_host import LocalSettingHost
from leader.admin.reconfigure.setting_syntax import SettingChange
from leader.admin.reconfigure.ssh import REMOTE_COMMAND, SSH
from leader.admin.setup.files import CONFIG_TEMPLATE
from leader.cli.config import config as app
from leader.config.load import load
from leader.config.show import example
from leader.election.configuration import compatibility_key
from leader.election.rules.reload_policy import ActiveQuorumConfig
from leader.errors import AgentUnreachable, ConfigurationError, LeaderError, Refused, UsageError
from tests.support.agents import short_directory

NOBODY = 65_534
TEXT = """\
# Managed by hand.
cluster = "prod"

[node]
name = "{node}"

[quorum]
instances = ["redis://10.0.0.11:6379"]
"""
FAKE_SSH = """#!/bin/sh
while [ "$1" != -- ]; do shift; done
case $2 in
down) echo "ssh: connect to host down port 22: Connection refused" >&2; exit 255 ;;
cloud)
    echo 'Warning: Permanently added cloud to the list of known hosts.' >&2
    printf 'Please login as the user "ubuntu".\\n\\n'; exit 142 ;;
*) LEADER_CONFIG={directory}/$2.toml exec {python} -m leader quorum --serve ;;
esac
"""
"""The hosts `down` and `cloud` refuse the login. Other hosts are this program with another file."""


@pytest.fixture
def file(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Return the configuration file of node web1. Those of other nodes belong beside it."""
    with short_directory() as directory:
        file = directory / "web1.toml"
        file.write_text(TEXT.format(node="web1"))
        ssh = directory / "ssh"
        ssh.write_text(FAKE_SSH.format(directory=directory, python=shlex.quote(sys.executable)))
        ssh.chmod(0o755)
        monkeypatch.setenv("PATH", str(directory), prepend=os.pathsep)
        monkeypatch.setenv("LEADER_CONFIG", str(file))
        monkeypatch.setenv("LEADER_SOCKET", str(directory / "no-agent.sock"))
        yield file


def run(line: str, stdin: str = "") -> str:
    """Run `leader config` with a typed line, and return its output. A LeaderError is raised."""
    result = CliRunner().invoke(app, shlex.split(line), input=stdin)
    if isinstance(result.exception, LeaderError):
        raise result.exception
    assert result.exit_code == 0, (result.output, result.exception)
    return result.output


def assert_refused(file: Path, line: str, kind: type[LeaderError], message: str) -> None:
    """Check that a command fails without changing any file or showing a secret."""
    before = {path: path.read_bytes() for path in file.parent.iterdir()}
    with pytest.raises(kind) as raised:
        run(line)
    assert message in str(raised.value)
    assert "SECRET" not in str(raised.value)
    assert {path: path.read_bytes() for path in file.parent.iterdir()} == before


@pytest.mark.parametrize(
    "assignment", ["jobs.users root bin", "jobs.users=root,bin", "jobs.users = root bin"]
)
def test_set_and_unset_without_an_agent_edit_the_file(file: Path, assignment: str) -> None:
    """The output says that no agent was reloaded. Both commands can be repeated."""
    assert "web1: jobs.users saved; no agent runs" in run(f"set {assignment}")
    assert load().jobs.users == ("root", "bin")
    assert file.read_text().startswith(TEXT.format(node="web1"))
    assert "unchanged" in run(f"set {assignment}")
    assert "saved" in run("unset jobs.users")
    assert load().jobs.users == ()
    assert "unchanged" in run("unset jobs.users")


@pytest.mark.usefixtures("file")
def test_command_from_standard_input_is_saved_but_neither_run_nor_shown(tmp_path: Path) -> None:
    """The syntax check only parses it."""
    command = f'touch {tmp_path}/ran "$(touch {tmp_path}/ran)" SECRET'
    assert "SECRET" not in run("set jobs.on_trouble -", stdin=f"{command}\n")
    assert load().jobs.on_trouble == (command,)
    assert not (tmp_path / "ran").exists()


@pytest.mark.usefixtures("file")
def test_options_of_a_health_check_follow_two_dashes() -> None:
    """They are not options of leader."""
    run("set fitness.command -- sh -c 'exit 0'")
    assert load().fitness.command == ("sh", "-c", "exit 0")


@pytest.mark.parametrize(
    ("line", "kind", "message"),
    [
        ("set jobs.keep_output maybe", ConfigurationError, "true or false"),
        ("set fitness.interval 10h", ConfigurationError, "from 100ms to 1h"),
        ("set elections.default.priority 1.5", ConfigurationError, "whole number"),
        ("""set jobs.on_trouble 'send "SECRET'""", ConfigurationError, "syntax error"),
        ("set jobs.on_truble='send SECRET'", UsageError, "did you mean jobs.on_trouble?"),
        ("set quorum.lease", UsageError, "one duration"),
        ("set quorum.lease 8s 9s", UsageError, "one duration"),
        ("set quorum.leese 8s", UsageError, "did you mean quorum.lease?"),
        ("set quorum.instances []", UsageError, "all Redis servers"),
        ("set quorum.instances --add redis://10.0.0.12", UsageError, "list all servers"),
        ("set quorum.password SECRET", UsageError, "edit the file"),
        ("set jobs.keep_output --add true", UsageError, "leave out --add"),
        ("set fitness.command --add true", UsageError, "leave out --add"),
        ("unset quorum.instances", UsageError, "leader quorum --set"),
        ("set node.observer true --ssh web2", UsageError, "without --ssh"),
        ("set jobs.keep_output maybe --ssh down", ConfigurationError, "true or false"),
        ("set jobs.users root --ssh down", Refused, "ssh to down failed"),
        ("set jobs.users root --ssh cloud", Refused, 'login as the user "ubuntu"'),
    ],
)
def test_refused_command_changes_nothing(
    file: Path, line: str, kind: type[LeaderError], message: str
) -> None:
    """This includes the local file if another node cannot be changed."""
    assert_refused(file, line, kind, message)


@pytest.mark.parametrize(("content", "message"), [(b"[jobs", "not TOML"), (b"# \xff", "UTF-8")])
def test_unreadable_file_is_explained(file: Path, content: bytes, message: str) -> None:
    """The message is that of `leader config check`."""
    file.write_bytes(content)
    assert_refused(file, "set jobs.users root", ConfigurationError, message)


def test_missing_file_is_not_created(file: Path) -> None:
    """A file with this one key would not be valid."""
    file.unlink()
    assert_refused(file, "set jobs.users root", ConfigurationError, "leader config init")


def test_invalid_value_can_be_corrected_but_blocks_other_changes(file: Path) -> None:
    """Only the result of an edit must be valid."""
    file.write_text(file.read_text() + '[jobs]\nkeep_output = "yes"\n')
    assert_refused(file, "set jobs.users root", ConfigurationError, "jobs.keep_output")
    run("set jobs.keep_output yes")
    assert load().jobs.keep_output


@pytest.mark.usefixtures("file")
@pytest.mark.parametrize(
    ("lines", "warning"),
    [
        (["set jobs.users root no-such-user"], "there is no user no-such-user"),
        (["set jobs.on_trouble 'no-such-program SECRET'"], "no-such-program"),
        (["set elections.defualt.priority 5"], "this adds the election defualt"),
        (["set node.observer true", "set elections.default.priority 5"], "node.observer overrides it"),
    ],
)
def test_likely_mistake_is_saved_with_a_warning(lines: list[str], warning: str) -> None:
    """The user or program may be installed later."""
    *_, output = map(run, lines)
    assert ("saved" in output, warning in output, "SECRET" in output) == (True, True, False)


@pytest.mark.parametrize(
    ("comments", "is_overwritten"),
    [
        ("# Ansible managed\n", True),
        ("# This file is managed by Puppet.\n", True),
        ("# Generated. DO NOT EDIT.\n", True),
        ("# BEGIN ANSIBLE MANAGED BLOCK\n[jobs]\nusers = []\n# END ANSIBLE MANAGED BLOCK\n", True),
        ("[jobs]\n# BEGIN ANSIBLE MANAGED BLOCK\n[api]\n# END ANSIBLE MANAGED BLOCK\n", False),
        (CONFIG_TEMPLATE.partition("\n")[0], False),
        ("".join(f"# {line}\n" for line in example().splitlines()), False),
    ],
    ids=["ansible", "puppet", "generated", "inside a block", "outside a block", "setup", "init"],
)
def test_change_that_a_tool_would_overwrite_gets_a_warning(
    file: Path, comments: str, *, is_overwritten: bool
) -> None:
    """The value is saved anyway."""
    file.write_text(file.read_text() + comments)
    assert ("may overwrite this change" in run("set jobs.users root")) == is_overwritten
    assert load().jobs.users == ("root",)


def test_mode_and_symbolic_link_are_kept(file: Path) -> None:
    """The link's target is replaced."""
    target = file.rename(file.with_name("target"))
    file.symlink_to(target)
    target.chmod(0o640)
    run("set jobs.users root")
    assert file.is_symlink()
    assert (target.stat().st_mode & 0o777, "root" in target.read_text()) == (0o640, True)


def test_draft_beside_the_file_is_kept(file: Path) -> None:
    """The temporary file has another name."""
    drafts = [file.with_suffix(".new"), file.with_suffix(".toml.new")]
    for draft in drafts:
        draft.write_text("draft")
    run("set jobs.users root")
    assert [draft.read_text() for draft in drafts] == ["draft", "draft"]


def test_failed_write_leaves_no_temporary_file(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It could contain a secret."""

    def fail(_file: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "fsync", fail)
    assert_refused(file, "set jobs.users root", Refused, "No space left")


@pytest.mark.needs("root", "unshare")
def test_bind_mounted_file_is_refused(file: Path) -> None:
    """A container often gets its file in this way."""
    before = {path: path.read_bytes() for path in file.parent.iterdir()}
    script = 'mount --bind "$0" "$0" && exec "$1" -m leader config set jobs.users root'
    command = ["unshare", "--mount", "sh", "-c", script, str(file), sys.executable]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (result.returncode, "it is a mount point" in result.stderr) == (1, True), result
    assert {path: path.read_bytes() for path in file.parent.iterdir()} == before


@pytest.mark.usefixtures("file")
def test_one_and_zero_are_booleans() -> None:
    """They are stored as true and false."""
    for word, expected in (("1", True), ("0", False)):
        run(f"set jobs.keep_output {word}")
        assert load().jobs.keep_output is expected


@pytest.mark.usefixtures("file")
@pytest.mark.parametrize("assignment", ["jobs.keep_output 2", "fitness.rise true", "fitness.rise 5."])
def test_value_of_another_type_gets_no_advice_about_quotes(assignment: str) -> None:
    """The user has typed none."""
    with pytest.raises(ConfigurationError) as raised:
        run(f"set {assignment}")
    assert "quotes" not in str(raised.value)


def test_access_control_list_is_kept(file: Path) -> None:
    """The agent may have no other right to read the file."""
    no_id = 2**32 - 1
    # The kernel's encoding of: user::rw- user:UID:r-- group::--- mask::r-- other::---
    entries = ((0x01, 6, no_id), (0x02, 4, os.getuid()), (0x04, 0, no_id), (0x10, 4, no_id), (0x20, 0, no_id))
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *entry) for entry in entries)
    try:
        os.setxattr(file, "system.posix_acl_access", acl)
    except OSError:
        pytest.skip("the file system has no access control lists")
    run("set jobs.users root")
    assert os.getxattr(file, "system.posix_acl_access") == acl


@pytest.mark.needs("root")
def test_owner_and_group_are_kept(file: Path) -> None:
    """The agent reads the file through its group."""
    os.chown(file, NOBODY, NOBODY)
    run("set jobs.users root")
    assert (file.stat().st_uid, file.stat().st_gid) == (NOBODY, NOBODY)


@pytest.mark.parametrize("protected", ["file", "directory"])
def test_missing_permission_suggests_sudo(file: Path, protected: str) -> None:
    """Root may write anywhere, so the test then runs with the real user id of nobody."""
    file.chmod(0o444 if protected == "file" else 0o666)
    file.parent.chmod(0o555 if protected == "directory" else 0o777)
    real_uid = os.getuid()
    try:
        os.setreuid(real_uid or NOBODY, -1)
        assert_refused(file, "set jobs.users root", Refused, "run this command with sudo")
    finally:
        os.setreuid(real_uid, -1)
        file.parent.chmod(0o700)


def test_concurrent_commands_keep_each_others_settings(file: Path) -> None:
    """Each reads the file while it holds the lock."""
    names = [f"election{number}" for number in range(4)]
    host = LocalSettingHost(str(file))
    with ThreadPoolExecutor() as pool:
        list(
            pool.map(
                lambda name: host.apply_setting(SettingChange(("elections", name, "priority"), 5)), names
            )
        )
    assert set(load().elections) == {"default", *names}


def test_lock_on_the_directory_or_the_file_does_not_block_a_change(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Every user may be able to open and lock these two."""
    monkeypatch.setattr(edit_lock, "LOCK_TIMEOUT_MS", 0)
    descriptors = [os.open(path, os.O_RDONLY) for path in (file, file.parent)]
    try:
        for descriptor in descriptors:
            fcntl.flock(descriptor, fcntl.LOCK_EX)
        run("set jobs.keep_output true")
    finally:
        for descriptor in descriptors:
            os.close(descriptor)
    assert load().jobs.keep_output


def test_edit_lock_is_private_exclusive_and_removed(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """No other user can open it, whatever the umask."""
    monkeypatch.setattr(edit_lock, "LOCK_TIMEOUT_MS", 0)
    before = set(file.parent.iterdir())
    with edit_lock.lock_for_edit(file):
        (lock,) = set(file.parent.iterdir()) - before
        assert lock.stat().st_mode & 0o077 == 0
        assert_refused(file, "set jobs.keep_output true", Refused, "another process has locked")
    assert set(file.parent.iterdir()) == before
    lock.touch()  # left by a killed command
    run("set jobs.keep_output true")
    assert set(file.parent.iterdir()) == before


def test_ssh_changes_the_other_node_and_keeps_its_own_settings(file: Path) -> None:
    """The setting travels, not the file."""
    other = file.with_name("web2.toml")
    other.write_text(TEXT.format(node="web2") + "[jobs]\nkeep_output = true\n")
    output = run("""set jobs.on_trouble 'echo "$LEADER_TEXT" SECRET' --ssh web2 --ssh web2""")
    assert [line.partition(";")[0] for line in output.splitlines()] == [
        "web1: jobs.on_trouble saved",
        "web2: jobs.on_trouble saved",
    ]
    assert load().jobs.on_trouble == load(str(other)).jobs.on_trouble == ('echo "$LEADER_TEXT" SECRET',)
    assert load(str(other)).jobs.keep_output


@pytest.mark.needs("ssh")
def test_remote_command_in_ssh_config_is_overridden(tmp_path: Path) -> None:
    """With -G, the real ssh only evaluates its configuration."""
    settings = tmp_path / "ssh_config"
    settings.write_text("RemoteCommand tmux attach\nRequestTTY force\n")
    command = [SSH[0], "-G", "-F", str(settings), *SSH[1:], "ssh://admin@web2:2222", REMOTE_COMMAND]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert {"user admin", "port 2222", "requesttty false"} <= set(result.stdout.splitlines()), result


def test_add_keeps_the_items_of_each_node(file: Path) -> None:
    """The nodes' lists differ, and the first node has none yet. The command can be repeated."""
    other = file.with_name("web2.toml")
    other.write_text(TEXT.format(node="web2") + '[jobs]\nusers = ["daemon", "bin"]\n')
    run("set jobs.users --add root bin --ssh web2")
    assert load().jobs.users == ("root", "bin")
    assert load(str(other)).jobs.users == ("daemon", "bin", "root")
    assert "unchanged" in run("set jobs.users --add root")


@pytest.mark.usefixtures("file")
@pytest.mark.parametrize(
    "value", ["redis://:SECRET@10.0.0.12", "redis://10.0.0.12?password=a,SECRET", "redis://10.0.0.12/SECRET"]
)
def test_forwarded_quorum_command_is_printed_without_passwords(value: str) -> None:
    """`leader quorum` then refuses each of these addresses."""
    result = CliRunner().invoke(app, ["set", "quorum.instances", value, "--ssh", "web2"])
    assert result.output == "Running: leader quorum --set ADDRESSES --ssh web2\n"
    assert isinstance(result.exception, UsageError)
    assert "SECRET" not in str(result.exception)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [("10.0.0.11", "10.0.0.99", "other Redis servers"), ("name =", "nmae =", "web2: ")],
    ids=["another cluster of the same name", "an invalid file"],
)
def test_failed_check_on_another_node_changes_no_node(file: Path, old: str, new: str, message: str) -> None:
    """All nodes are checked first."""
    file.with_name("web2.toml").write_text(TEXT.format(node="web2").replace(old, new))
    assert_refused(file, "set jobs.users root --ssh web2", Refused, message)


def simulate_agent(monkeypatch: pytest.MonkeyPatch, file: Path, reload: Callable[[], bool]) -> list[str]:
    """Simulate an agent whose reload calls `reload`. Return a list of the file's text at each SIGHUP."""
    running = ActiveQuorumConfig("prod", str(file), compatibility_key(load()), usable=True, generations={})
    texts: list[str] = []
    monkeypatch.setattr(setting_host, "fetch_running_quorum", lambda: running)
    monkeypatch.setattr(setting_host, "reload_and_wait", lambda _lease_ms: reload())
    monkeypatch.setattr(setting_host, "reload_agent", lambda: texts.append(file.read_text()))
    return texts


def test_reload_timeout_restores_the_file_and_skips_later_nodes(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The agent is told to reload again, because it may have read the new value."""

    def time_out() -> bool:
        raise AgentUnreachable("timeout")

    file.with_name("web2.toml").write_text(TEXT.format(node="web2"))
    texts_at_sighup = simulate_agent(monkeypatch, file, time_out)
    assert_refused(file, "set jobs.users root --ssh web2", Refused, "restored; not finished on web1, web2")
    assert texts_at_sighup == [TEXT.format(node="web1")]


def test_failed_reload_keeps_an_edit_made_meanwhile(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Restoring the file could undo a step of a quorum change."""

    def edit_and_refuse() -> bool:
        file.write_text(file.read_text() + "# edited\n")
        raise Refused("refused")

    simulate_agent(monkeypatch, file, edit_and_refuse)
    with pytest.raises(Refused, match="was not restored"):
        run("set jobs.users root")
    assert "# edited" in file.read_text()


def test_file_that_the_agent_does_not_use_is_saved_without_a_reload(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If it is the default file, the user has probably forgotten --config, so that is refused."""
    simulate_agent(monkeypatch, file.with_name("other.toml"), lambda: pytest.fail("reloaded"))
    assert "no agent runs with" in run("set jobs.users root")
    monkeypatch.setattr(setting_host, "DEFAULT_PATH", str(file))
    assert_refused(file, "unset jobs.users", Refused, "other.toml")


@pytest.mark.parametrize(
    "assignment",
    [
        "fitness.required_mounts /no/such/mount",
        "fitness.required_processes no-such-process",
        "fitness.min_free_disk /no/such/disk=1%",
        "fitness.command 'no-such-program SECRET'",
        "fitness.command ./relative-check",
        "watchdog.mode required",
    ],
)
def test_setting_that_would_keep_a_running_node_from_leading_is_refused(
    file: Path, monkeypatch: pytest.MonkeyPatch, assignment: str
) -> None:
    """With --ssh for all nodes, a typo would stop every job."""
    run("set watchdog.device /no/such/device")
    simulate_agent(monkeypatch, file, lambda: True)
    assert_refused(file, f"set {assignment}", Refused, "would keep this node from leading")


def test_unhealthy_node_can_change_its_other_health_checks(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The failing check is accepted here because no agent runs yet."""
    run("set fitness.required_mounts /no/such/mount")
    simulate_agent(monkeypatch, file, lambda: True)
    assert "has reloaded" in run("set fitness.command true")
    assert "has reloaded" in run("unset fitness.required_mounts")


@pytest.mark.usefixtures("file")
def test_log_output_without_keep_output_is_valid_and_explained() -> None:
    """Turning off `keep_output` alone must not keep the agent from starting."""
    for command in ("set jobs.log_output true", "check"):
        assert "no effect until jobs.keep_output" in run(command)
    assert not load().jobs.is_output_logged
    assert "no effect" not in run("set jobs.keep_output true")
    assert load().jobs.is_output_logged
