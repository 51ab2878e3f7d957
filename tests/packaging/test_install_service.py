"""What `leader setup --install-service` refuses, writes and keeps. `test_pip.py` runs the installed node."""

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from tests.packaging.machine import SHARED, machine
from tests.packaging.source import (
    CREATE_ENVIRONMENT,
    INSTALL_SERVICE,
    LIST_FILES,
    provide_source,
    run_in_source,
)
from tests.support.pages import blocks

pytestmark = [
    pytest.mark.stage("process"),
    pytest.mark.xdist_group("packages-install-service"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "redis-check-rdb", "micromamba"),
    pytest.mark.timeout(900),
]
(REMOVE,) = blocks("sh", "Removing")
LIBRARIES = "$(echo /opt/leader/lib/*/site-packages)"
UNIT = "/etc/systemd/system/leader.service"


@pytest.fixture(scope="module")
def shared_node(wheels):
    """Boot a machine that keeps a copy of a new environment."""
    with machine() as booted:
        provide_source(booted, wheels)
        run_in_source(booted, f"{CREATE_ENVIRONMENT}\nmv /opt/leader /srv/original")
        yield booted


@pytest.fixture
def node(shared_node):
    """Provide the machine with a new environment in /opt/leader, and without the service."""
    shared_node.do("cp -a /srv/original /opt/leader")
    yield shared_node
    shared_node.run(REMOVE)


def refusal(node, command=INSTALL_SERVICE):
    """Return the command's error, after checking that it has one line and that nothing was written."""
    snapshot = f"{LIST_FILES} -printf '%p %l\\n' | sort; cat /etc/passwd /etc/group"
    before = node.do(snapshot).splitlines()
    result = node.run(command)
    error = re.sub(r"^In \S+\.pth: .*\n", "", result.stderr)  # Python's own warning of a missing directory
    assert (result.code > 0, error.count("\n"), result.output) == (True, 1, ""), result
    assert set(node.do(snapshot).splitlines()) ^ set(before) == set()
    return error


@pytest.mark.parametrize(
    "path",
    [
        "/opt",
        "/opt/leader/bin/leader-once",
        "/opt/leader/pyvenv.cfg",
        "/opt/leader/share/leader/systemd/leader.service",
        f"{LIBRARIES}/redis/__pycache__/client.*.pyc",
        "/usr/bin/python3.15",
        "/opt/python3.15/lib/python3.15/json/decoder.py",
        "/srv/listed",
        "/srv/imported",
    ],
)
def test_environment_that_another_user_can_change_is_refused(node, path):
    """A `.pth` file names a missing directory in /srv/listed, and adds /srv/imported by running code."""
    lines = r"/srv/listed/missing\nimport sys; sys.path.append(\"/srv/imported\")\n"
    node.do(f'mkdir -p /srv/listed /srv/imported; printf "{lines}" > {LIBRARIES}/more.pth')
    target = node.do(f"realpath {path}")
    node.do(f"chown nobody {target}")
    try:
        assert f"another user can change {target} " in refusal(node, f"{INSTALL_SERVICE} 10.0.0.11")
    finally:
        node.do(f"chown root {target}")


def test_environment_in_roots_home_is_refused_with_commands_that_work(node):
    """The units' sandbox hides that directory, whatever its mode."""
    node.do(
        "mv /opt/leader /root/env; sed -i 1s,/opt/leader,/root/env, /root/env/bin/leader*; chmod 755 /root"
    )
    error = refusal(node, "/root/env/bin/leader setup --install-service")
    assert "under /root" in error
    assert "runs from /opt/leader" in run_in_source(node, error.partition("instead: ")[2])


def test_advice_names_a_free_directory_and_a_python_that_is_new_enough(node):
    """/opt is taken by an environment that is not root's, and the system's Python is too old."""
    node.do("chown nobody /opt/leader")
    try:
        advice = refusal(node).partition("instead: ")[2]
        assert advice.startswith("umask 022 && /usr/bin/python3.15 -m venv /usr/local/leader ")
        assert "runs from /usr/local/leader" in run_in_source(node, advice)
    finally:
        node.do("rm -rf /usr/local/leader")


def test_environment_that_only_roots_group_can_change_is_refused_with_a_chmod_that_works(node):
    """That is the result of umask 002. With another group, it is no longer trustworthy."""
    node.do("chmod g+w /opt; chmod -R g+w /opt/leader; chgrp users /opt/leader/bin")
    assert "-m venv" in refusal(node)
    node.do("chgrp root /opt/leader/bin")
    command = refusal(node).partition("run: ")[2]
    assert command == "chmod -R g-w /opt/leader && chmod g-w /opt\n"
    node.do(command)
    node.do(INSTALL_SERVICE)


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ("chown -R nobody /opt/leader", "-m venv"),
        (f"chmod -R o= {LIBRARIES}/leader", "chmod -R a+rX /opt/leader"),
    ],
    ids=["given to another user", "upgraded under umask 027"],
)
def test_doctor_reports_an_installed_environment_that_setup_would_refuse(node, change, expected):
    """It says nothing about an environment that the service does not use."""

    def remedies():
        findings = json.loads(node.run("/opt/leader/bin/leader doctor --json").output)["findings"]
        return [each["remedy"] for each in findings if each["code"] == "host-environment-unsuitable"]

    node.do(INSTALL_SERVICE)
    assert remedies() == []
    node.do(change)
    assert [expected in remedy for remedy in remedies()] == [True]
    node.do("ln -sf /bin/true /usr/bin/leader")
    assert remedies() == []


def test_private_environment_is_refused_with_a_command_that_works(node):
    """That is the result of umask 077."""
    node.do("chmod -R go= /opt/leader")
    node.do(refusal(node).partition("run: ")[2])
    node.do(INSTALL_SERVICE)
    assert node.succeeds("leader --version", "leader")


@pytest.mark.parametrize(
    ("change", "undo", "expected"),
    [
        ("mv /run/systemd/system /run/away", "mv /run/away /run/systemd/system", "systemd does not run"),
        ("touch /lib/systemd/system/leader.service", "rm /lib/systemd/system/leader.service", "a package"),
        ("cp /bin/true /usr/bin/leader", ":", "/usr/bin/leader exists"),
        ("ln -s /missing /usr/bin/leader-once", ":", "/usr/bin/leader-once exists"),
        ("mv /bin/kill /run", "mv /run/kill /bin", "install procps"),
        ("mount --bind -o ro /etc/cron.d /etc/cron.d", "umount /etc/cron.d", "is read-only"),
        ("sed -i 1s,/opt/leader,/usr, /opt/leader/bin/leader-once-python", ":", "does not run the Python"),
        (": > /opt/leader/bin/leader-once", ":", "leader-once is missing or truncated"),
        ("rm -r /opt/leader/share", ":", "no environment of its own"),
    ],
)
def test_unsuitable_machine_or_command_is_refused(node, change, undo, expected):
    """The cluster's files are not written either."""
    node.do(change)
    try:
        assert expected in refusal(node, f"{INSTALL_SERVICE} 10.0.0.11")
    finally:
        node.do(undo)


def test_mistake_in_the_other_arguments_installs_nothing(node):
    """They are checked first."""
    assert "no join token" in refusal(node, f"{INSTALL_SERVICE} --join")
    assert "redis://10.0.0.5:6379" in refusal(node, f"{INSTALL_SERVICE} 10.0.0.5:6379")
    assert "alone, with addresses" in refusal(node, f"{INSTALL_SERVICE} --token")


def test_setup_without_the_option_installs_nothing_and_mentions_it(node):
    """Its advice names the commands where they are."""
    output = node.do("/opt/leader/bin/leader setup 10.0.0.11")
    assert INSTALL_SERVICE in output
    assert "root  /opt/leader/bin/leader is-leader && JOB" in output
    assert "SHELL=/opt/leader/bin/leader-once" in output
    assert not node.succeeds(f"test -e {UNIT} || test -e /usr/bin/leader || id leader")


def test_option_alone_succeeds_and_names_the_missing_cron_and_server(node):
    """The machine has no configuration, so nothing starts."""
    output = node.do(f"mv /usr/bin/redis-* /run; trap 'mv /run/redis-* /usr/bin' EXIT; {INSTALL_SERVICE}")
    assert "no cron is running" in output
    assert "apt install redis-tools" in output
    assert (node.shown("leader", "LoadState"), node.shown("leader", "ActiveState")) == ("loaded", "inactive")


@pytest.mark.parametrize("umask", ["000", "077"])
def test_only_root_can_change_the_installed_files_under_any_umask(node, umask):
    """Everyone can read them. The PATH is that of a plain `su`."""
    before = set(node.do(LIST_FILES).splitlines())
    node.do(f"umask {umask}; PATH=/usr/bin:/bin {INSTALL_SERVICE}")
    added = [path for path in node.do(LIST_FILES).splitlines() if path not in before and path[-1] != "-"]
    modes = node.do(f"stat --dereference --format '%U %a' {' '.join(added)}")
    assert set(modes.splitlines()) == {"root 644", "root 755"}


def test_missing_bytecode_is_compiled_for_all_users(node):
    """Under this umask, setup's own imports leave private files."""
    node.do(f"find /opt/leader -name __pycache__ -prune -exec rm -r {{}} +; umask 077; {INSTALL_SERVICE}")
    count = f"find {LIBRARIES} -readable -name '*.%s' | wc -l"
    assert node.do(count % "pyc", "nobody") == node.do(count % "py")


def test_repetition_refreshes_its_own_files_and_keeps_and_names_the_others(node):
    """One unit is edited, and one is masked. The former is refreshed once its edit is undone."""
    masked = "/etc/systemd/system/leader-redis.service"
    node.do(f"{INSTALL_SERVICE} && echo '# edited' >> {UNIT} && ln -sf /dev/null {masked}")
    node.do("echo '# newer' | tee -a /opt/leader/share/leader/*/leader*")
    assert re.findall(r"Kept (\S+),", node.do(INSTALL_SERVICE)) == [masked, UNIT]
    assert node.do(f"tail -qn 1 {UNIT} /etc/cron.d/leader-catch-up") == "# edited\n# newer"
    assert node.do(f"readlink {masked}") == "/dev/null"
    assert re.findall(r"Kept (\S+),", node.do(f"sed -i '$d' {UNIT}; {INSTALL_SERVICE}")) == [masked]
    assert node.do(f"tail -n 1 {UNIT}") == "# newer"


@pytest.mark.parametrize("before", [":", "ln -s /opt/leader/bin/leader /opt/leader/bin/leader-once /usr/bin"])
def test_installed_commands_never_exit_0_after_an_upgrade_has_emptied_the_environment(node, before):
    """They are copies, which also replace the links of earlier releases."""
    node.do(f"{before}; {INSTALL_SERVICE}; truncate -s 0 /opt/leader/bin/leader*")
    assert (node.run("leader is-leader").code, node.run("leader-once -c true").code) == (3, 75)


def test_interrupted_installation_is_completed_by_repeating_it(node):
    """A full disk stops it after the units, before their checksums are recorded."""
    full = "mount -t tmpfs -o nr_inodes=1,mode=755 none /etc/cron.d"
    result = node.run(f"{full}; trap 'umount /etc/cron.d' EXIT; {INSTALL_SERVICE}")
    assert "No space left" in result.stderr
    assert "Kept" not in node.do(INSTALL_SERVICE)
    assert node.succeeds("test -s /etc/cron.d/leader-catch-up")


@pytest.fixture
def own_disk(node):
    """Move the environment to an ext4 image, without syncing it. Yield the image's path on the machine."""
    node.do(f"truncate -s 400M {SHARED}/disk; mkfs.ext4 -q {SHARED}/disk")
    device = subprocess.check_output(["losetup", "--find", "--show", node.shared / "disk"], text=True).strip()
    try:
        number = Path(device).stat().st_rdev
        node.do(f"mknod /dev/own-disk b {os.major(number)} {os.minor(number)}")
        node.do("mount -o commit=300 /dev/own-disk /opt/leader && rmdir /opt/leader/lost+found")
        node.do("cp -a /srv/original/. /opt/leader")
        yield f"{SHARED}/disk"
    finally:
        node.run(f"umount /opt/leader; rm /dev/own-disk {SHARED}/disk")
        subprocess.run(["losetup", "--detach", device], check=True)


@pytest.mark.needs("mkfs.ext4", "mount")
def test_environment_is_on_disk_when_setup_returns(node, own_disk):
    """A copy of the file system's image is what a power cut would leave, since it lacks the page cache."""
    node.do(f"{INSTALL_SERVICE} && cp --sparse=always {own_disk} /srv/after-cut")
    node.run("e2fsck -y /srv/after-cut")  # replays the journal
    node.do("mkdir /srv/recovered && debugfs -R 'rdump / /srv/recovered' /srv/after-cut")
    node.do("diff -rq --no-dereference -x lost+found -x __pycache__ /opt/leader /srv/recovered")
    node.do("rm -r /srv/after-cut /srv/recovered")
