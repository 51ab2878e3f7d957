"""The manual's installations with pip, pipx and uv, as typed, from the first start to the removal."""

import json
import re
import sys
from collections.abc import Iterator
from shutil import copy

import pytest

from leader import __version__
from tests.e2e.installed import run
from tests.e2e.released import PREVIOUS_VERSION, extract_release
from tests.packaging.built import download_locked_wheels
from tests.packaging.installation import wait_for_version
from tests.packaging.installed import INSTALLER, lead, start_servers, term, wait_until_leader
from tests.packaging.late_run import assert_missed_run_starts_late
from tests.packaging.machine import SHARED, Machine, machine
from tests.packaging.source import (
    CREATE_ENVIRONMENT,
    INSTALL,
    INSTALL_SERVICE,
    INSTALL_WITH_PIPX,
    INSTALL_WITH_UV,
    LIST_FILES,
    SOURCE,
    UPGRADE,
    provide_source,
    run_in_source,
    start_listed_servers,
)
from tests.support.node import PROJECT
from tests.support.pages import blocks, blocks_of
from tests.support.polling import until

pytestmark = [
    pytest.mark.needs(
        "root", "systemctl", "unshare", "nsenter", "ip", "redis-server", "cron", "git", "micromamba"
    ),
    pytest.mark.timeout(900),
]
(REMOVE,) = blocks("sh", "Removing")
INSTALL_ALONE = f"{CREATE_ENVIRONMENT}\n{INSTALL_SERVICE}"
APPLICATION = """\
import asyncio, leader
print(leader.__version__)
client = leader.Client(timeout=20)
with client.run_while_leader() as lead:
    print("leads in", lead.term)
for _ in range(2):
    with client.once("report") as run:
        if run:
            print("runs")
print("agent", asyncio.run(leader.AsyncClient(timeout=20).status())["version"])
"""
COMMIT = "git init -q; git add .; git -c user.name=test -c user.email=test@localhost commit -qm test"


@pytest.fixture
def node(wheels) -> Iterator[Machine]:
    """Boot a machine with the source."""
    with machine() as booted:
        provide_source(booted, wheels)
        yield booted


def assert_all_units_work(node: Machine) -> None:
    """Assert that the node leads, scans a crontab that its agent cannot read, and starts a bound unit."""
    node.do("echo '0 3 29 2 * leader once private -- true' | crontab -")
    node.do("systemctl enable --now cron leader-contend@default")
    wait_until_leader(node)
    until(lambda: node.shown("leader-held@default", "ActiveState") == "active", "the bound unit starts")
    until(lambda: "private" in node.run("leader jobs").output, "the crontab is scanned", 90, poll_s=1)


def start_slow_scan(node: Machine) -> None:
    """Connect to the scanner and send no request, so that its unit keeps running."""
    client = "import socket; s = socket.socket(socket.AF_UNIX); s.connect('/run/leader-scan.sock'); s.recv(1)"
    node.do(f'systemd-run --unit=scan-client /usr/bin/python3 -c "{client}"')
    pid = node.shown("scan-client", "MainPID")
    unit = f"leader-scan@*-{pid}-0.service"  # named after the client's PID and UID
    until(lambda: node.succeeds(f"systemctl is-active '{unit}'"), "the scan starts")


def doctor_codes(node: Machine, command: str = "leader doctor", user: str = "root") -> set[str]:
    """Return the codes of the doctor's findings."""
    return {finding["code"] for finding in json.loads(node.run(f"{command} --json", user).output)["findings"]}


def test_node_of_three_commands_survives_a_reboot_and_an_upgrade_and_is_removed_entirely(node):
    """Root has a strict umask. The upgrade changes a unit, and does not restart the agent.

    A scan of the crontabs is running during the removal.
    """
    start_listed_servers(node, INSTALL)
    node.do("systemctl enable --now cron")
    snapshot = (
        f"{LIST_FILES}; find /run -name '*leader*' ! -path '/run/systemd/*'; cat /etc/passwd /etc/group"
    )
    before = set(node.do(snapshot).splitlines())
    assert "SHELL=/usr/bin/leader-once" in run_in_source(node, f"umask 077\n{INSTALL}")
    wait_until_leader(node)
    node.reboot()
    assert_all_units_work(node)

    pid = node.shown("leader", "MainPID")
    node.do(f"sed -i s/{__version__}/99.0.0/ {SOURCE}/leader/__init__.py")
    node.do(f"sed -i s/CPUWeight=1000/CPUWeight=999/ {SOURCE}/packaging/systemd/leader.service")
    run_in_source(node, f"umask 077\n{UPGRADE}")
    wait_for_version(node, "99.0.0")
    assert (node.shown("leader", "MainPID"), node.shown("leader", "CPUWeight")) == (pid, "999")

    start_slow_scan(node)
    run_in_source(node, REMOVE)
    assert set(node.do(snapshot).splitlines()) ^ before == set()
    assert node.do("systemctl list-units --all --no-legend --type=service,socket 'leader*'") == ""
    assert not node.succeeds("pgrep -x leader")


def test_missed_run_is_detected_and_starts_late(node: Machine) -> None:
    """It is in a user's crontab, which only the scanner's unit can read."""
    run_in_source(node, INSTALL_ALONE)
    start_servers(node)
    assert_missed_run_starts_late(node)
    assert node.succeeds("leader status --safeguards | grep -E '^missed-run-detection +on'")


@pytest.mark.parametrize("block", [INSTALL_WITH_PIPX, INSTALL_WITH_UV], ids=["pipx", "uv"])
def test_environment_of_another_installer_runs_all_units(node, block, request):
    """The node has its own Redis server, whose unit has the strictest sandbox."""
    tool = request.node.callspec.id
    run([sys.executable, "-m", "pip", "download", "--quiet", f"--dest={node.shared}/wheels", "pip", tool])
    run_in_source(node, f"python3 -m venv /srv/tool; /srv/tool/bin/pip install {tool}")
    run_in_source(node, f"ln -sf /srv/tool/bin/{tool} /usr/bin/\n{block}")
    node.do("ip address add 10.0.0.11/32 dev lo; leader setup 10.0.0.11")
    assert_all_units_work(node)


def test_agent_restarts_from_a_new_environment_unless_its_configuration_is_invalid(node):
    """The first environment is from a wheel, and the second from a git URL."""
    from_wheel = "wheel --no-deps -w /run .; /opt/leader/bin/pip install /run/leader-*.whl"
    run_in_source(node, INSTALL_ALONE.replace("install .", from_wheel))
    start_servers(node)
    lead(node)
    pid = node.do("systemctl start leader-contend@default; systemctl show --value -p MainPID leader")
    from_git = CREATE_ENVIRONMENT.replace("install .", f"install git+file://{SOURCE}")
    run_in_source(node, f"{COMMIT}\n{from_git}".replace("/opt/leader", "/opt/new"))
    install = INSTALL_SERVICE.replace("/opt/leader", "/opt/new")
    assert "typo" in node.run(f"echo typo = 1 >> /etc/leader/leader.toml; {install}").stderr
    assert node.shown("leader", "MainPID") == pid
    assert "was restarted" in node.do(f"sed -i /typo/d /etc/leader/leader.toml; {install}")
    node.do("rm -r /opt/leader")
    assert not node.succeeds("pgrep -f '/opt/leade[r]'")
    assert_all_units_work(node)
    assert "was restarted" not in node.do(install)


def provide_previous_release(node: Machine) -> None:
    """Put its source beside today's, with the wheels for the system's Python, which is too old for that."""
    (node.shared / "old").mkdir()
    download_locked_wheels(node.shared / "wheels", "/usr/bin/python3", extract_release(node.shared / "old"))


def test_changelog_steps_move_the_previous_release_to_the_new_python_and_keep_its_data(node):
    """Every unit and crontab has changed since. The usual steps fail with a message, and break nothing."""
    provide_previous_release(node)
    run_in_source(node, f"cd ../old/source\n{INSTALL_ALONE.replace('python3.15', 'python3')}")
    start_servers(node)
    lead(node)
    wait_for_version(node, PREVIOUS_VERSION)
    daily = "leader once daily --gap 24h -- echo ran 2>/dev/null"
    assert node.do(daily) == "ran"
    node.do(f"echo '# newer' | tee -a {SOURCE}/packaging/systemd/leader* {SOURCE}/packaging/cron/*")
    assert "requires Python 3.15" in node.run(f"set -e; exec 2>&1; cd {SOURCE}\n{UPGRADE}").output
    wait_for_version(node, PREVIOUS_VERSION)

    (steps,) = (block.text for block in blocks_of(PROJECT / "CHANGELOG.md") if "0.11.0" in block.headings)
    assert "Kept" not in run_in_source(node, steps)
    wait_for_version(node, __version__)
    assert node.do(f"readlink /proc/{node.shown('leader', 'MainPID')}/exe").endswith("/bin/python3.15")
    assert node.do(daily) == ""
    assert_all_units_work(node)


def test_library_of_the_previous_release_works_on_an_older_python_beside_the_new_agent(node, deb):
    """It is installed as the manual says."""
    provide_previous_release(node)
    (install,) = blocks("sh", "Installing in an application")
    run_in_source(node, f"python3 -m venv /srv/app; . /srv/app/bin/activate; cd ../old/source\n{install}")
    copy(deb, node.shared / "leader.deb")
    node.do(f"dpkg --install {SHARED}/leader.deb", within_s=300)
    start_servers(node)
    lead(node)
    node.write("/srv/app.py", APPLICATION)
    version, *results = node.do("/srv/app/bin/python /srv/app.py").splitlines()
    assert version.startswith(PREVIOUS_VERSION)
    assert results == [f"leads in {term(node)}", "runs", f"agent {node.do('leader --version').split()[1]}"]
    assert "done" in node.do("leader jobs report")


def test_python_of_the_manual_trusts_only_the_systems_certificates(node):
    """Without the manual's link, it would use those of conda-forge."""
    script = "import ssl; print(ssl.get_default_verify_paths().cafile)"
    assert node.do(f"realpath $(python3.15 -c '{script}')") == "/etc/ssl/certs/ca-certificates.crt"


@pytest.mark.parametrize("kind", ["deb", pytest.param("rpm", marks=pytest.mark.needs("rpmbuild"))])
def test_package_and_doctor_print_a_command_that_changes_over(node, kind, request):
    """The package installs without a prompt. An administrator's own copy of a unit gets no warning."""
    run_in_source(node, f"ip address add 10.0.0.11/32 dev lo; {INSTALL_ALONE} 10.0.0.11")
    node.do("systemctl enable --now leader-contend@default")
    assert "host-unit-overridden" not in doctor_codes(node)
    copy(request.getfixturevalue(kind), node.shared / f"leader.{kind}")
    output = node.do(f"{INSTALLER[f'.{kind}']} {SHARED}/leader.{kind} 2>&1", within_s=300)
    (command,) = re.findall("to change over, run: (.*)", output)
    assert command in node.run("leader doctor").output
    node.do(f"{command} && rm -r /opt/leader")
    assert node.do("find /etc/systemd/system -name 'leader*' '(' -type f -o -xtype l ')'") == ""
    node.reboot()
    assert_all_units_work(node)
    node.do("cp /lib/systemd/system/leader.service /etc/systemd/system/")
    assert "host-unit-overridden" not in doctor_codes(node)


def test_user_without_root_runs_a_guarded_job_and_the_doctor_checks_their_crontab(node):
    """The doctor's shell lacks the variables that configure the agent."""
    install, guard = blocks("sh", "Without root")
    start_listed_servers(node, install)
    node.do("useradd -m app; systemctl start cron")
    run_in_source(node, install + guard, "app")
    until(lambda: node.succeeds("test -s /home/app/.leader/runs"), "cron starts the job", 200, poll_s=1)
    doctor = f"{re.search('export .*', install)[0]}; leader doctor"
    codes = {code for code in doctor_codes(node, doctor, "app") if code.startswith(("crontab", "config"))}
    assert codes == {"configuration-skipped", "crontab-inventory-incomplete"}
    node.do("crontab -l | grep -v LEADER_SOCKET | crontab -", "app")
    assert "crontab-socket" in doctor_codes(node, doctor, "app")
