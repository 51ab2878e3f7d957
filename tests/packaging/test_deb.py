"""The Debian package from its first installation to its purge, on a machine with systemd and real cron."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from leader.cli.main import COMMANDS
from tests.packaging.installed import COMPILE_TIMEOUT_S, FILE, installed, lead, term, wait_until_leader
from tests.packaging.machine import SHARED, Machine
from tests.support.node import PROJECT
from tests.support.polling import until

pytestmark = [
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "dpkg", "redis-server", "cron"),
    pytest.mark.timeout(600),  # lintian or a second build shares two cores with five other tests
]
NEXT = "9.9.9"
PACKAGES = "usr/lib/leader/dist-packages"
LAUNCHER_CRONTAB = "/etc/cron.d/leader-catch-up"
TWO_MINUTES_S = 130.0
COMPLETIONS = {
    "bash-completion/completions": "leader",
    "zsh/vendor-completions": "_leader",
    "fish/vendor_completions.d": "leader.fish",
}


@pytest.fixture(scope="module")
def upgrade(deb: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The same package with a higher version number."""
    folder = tmp_path_factory.mktemp("next")
    tree = folder / "tree"
    subprocess.run(["dpkg-deb", "--raw-extract", str(deb), str(tree)], check=True)
    init = tree / PACKAGES / "leader/__init__.py"
    control = tree / "DEBIAN/control"
    for file, begins, line in (
        (init, "__version__ = ", f'__version__ = "{NEXT}"'),
        (control, "Version: ", f"Version: {NEXT}-1"),
    ):
        lines = file.read_text().splitlines()
        file.write_text("\n".join(line if old.startswith(begins) else old for old in lines) + "\n")
    subprocess.run(["dpkg-deb", "-Znone", "--build", str(tree), str(folder)], check=True, capture_output=True)
    (built,) = folder.glob("*.deb")
    return built


@pytest.fixture
def fresh(deb: Path, upgrade: Path) -> Iterator[Machine]:
    """A machine with the package, and the next version in its shared directory."""
    with installed(deb) as booted:
        shutil.copy(upgrade, booted.shared / "next.deb")
        yield booted


def files_of(booted: Machine) -> list[str]:
    """Return the package's paths that still exist."""
    places = "/etc/leader /var/lib/leader /run/leader /usr/lib/leader /usr/bin/leader /usr/share/doc/leader"
    units = "/etc/systemd/system/multi-user.target.wants/leader.service /lib/systemd/system/leader.service"
    places += f" {LAUNCHER_CRONTAB} /var/lib/leader-catch-up"
    return booted.do(f"for f in {places} {units}; do test ! -e $f -a ! -L $f || echo $f; done").split()


def test_deb_installs_upgrades_while_leading_and_purges_cleanly(fresh: Machine) -> None:
    """A user's guarded crontab runs, an upgrade keeps the leadership, and a purge leaves nothing."""
    assert fresh.do("id -un leader; id -gn leader") == "leader\nleader"
    fresh.write("/srv/tab", "* * * * * leader is-leader && date >> /tmp/ran\n")
    fresh.do("crontab -u nobody /srv/tab; (cron -f -L 0 > /tmp/cron.log 2>&1 &)")
    lead(fresh, "# mine\n")
    before = term(fresh)
    fresh.do(f"echo '# mine' >> {LAUNCHER_CRONTAB}")
    # The launcher creates its directory too, if a minute has begun since cron started.
    fresh.do("mkdir -p /var/lib/leader-catch-up")

    fresh.do(f"dpkg --install {SHARED}/next.deb", within_s=COMPILE_TIMEOUT_S)
    fresh.wait_for_log("leader", f"version={NEXT}")
    wait_until_leader(fresh)
    assert term(fresh) == before
    assert "no longer leads" not in fresh.log("leader")  # the old version's lines precede the new one's
    assert fresh.shown("leader", "NRestarts") == "0"
    assert fresh.do(f"tail -1 {FILE}") == "# mine"
    assert fresh.do(f"tail -1 {LAUNCHER_CRONTAB}") == "# mine"
    until(lambda: fresh.succeeds("test -s /tmp/ran"), "cron has run the job", TWO_MINUTES_S, poll_s=0.5)

    fresh.do("dpkg --remove leader")
    fresh.wait_for_log("leader", "cause=released")
    assert {FILE.rpartition("/")[0], "/var/lib/leader"} <= set(files_of(fresh))
    assert not fresh.succeeds("command -v leader")
    fresh.do("dpkg --purge leader")
    assert files_of(fresh) == []
    assert not fresh.succeeds("getent passwd leader")
    assert not fresh.succeeds("getent group leader")


def test_upgrade_with_a_broken_configuration_leaves_the_old_agent_leading(fresh: Machine) -> None:
    """The upgrade itself succeeds, and prints the remedy."""
    lead(fresh)
    before = term(fresh)
    fresh.do(f"echo nonsense = 1 >> {FILE}")
    result = fresh.run(f"dpkg --install {SHARED}/next.deb", within_s=COMPILE_TIMEOUT_S)
    assert result.code == 0
    assert "then: systemctl reload leader" in result.stderr
    assert term(fresh) == before
    fresh.do(f"sed -i '/nonsense/d' {FILE}; systemctl reload leader")
    fresh.wait_for_log("leader", f"version={NEXT}")
    wait_until_leader(fresh)
    assert term(fresh) == before


def test_upgrade_reloads_and_purge_stops_agent_without_systemd(fresh: Machine) -> None:
    """An agent under another supervisor is reloaded on upgrade and stopped on removal."""
    lead(fresh)
    fresh.do("systemctl stop leader; mv /run/systemd/system /run/systemd/away")
    places = "LEADER_RUNTIME_DIR=/run/leader LEADER_STATE_DIR=/var/lib/leader"
    fresh.do(f"({places} runuser -u leader -- leader agent > /tmp/agent.log 2>&1 &)")
    until(lambda: fresh.succeeds("leader is-leader"), "the node leads")
    before = term(fresh)
    fresh.do(f"dpkg --install {SHARED}/next.deb", within_s=COMPILE_TIMEOUT_S)
    until(lambda: fresh.succeeds(f"grep -q version={NEXT} /tmp/agent.log"), "the new version runs")
    until(lambda: fresh.succeeds("leader is-leader"), "the reloaded agent leads")
    assert term(fresh) == before
    fresh.do("dpkg --purge leader")
    assert fresh.succeeds("grep -q cause=released /tmp/agent.log")
    assert "/usr/lib/leader" not in files_of(fresh)


@pytest.fixture(scope="module")
def rebuilt(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A second build of the package, by `make deb` in another directory, without any Python on the PATH."""
    directory = tmp_path_factory.mktemp("rebuilt")
    source, programs = directory / "source", directory / "bin"
    shutil.copytree(PROJECT, source, ignore=shutil.ignore_patterns(".venv", "build", "dist", "*_cache"))
    programs.mkdir()
    for program in Path("/usr/bin").iterdir():
        if not program.name.startswith(("python", "micromamba")):
            (programs / program.name).symlink_to(program)

    def make_deb() -> subprocess.CompletedProcess[str]:
        options = {"cwd": source, "env": os.environ | {"PATH": str(programs)}, "umask": 0o077}
        return subprocess.run(["make", "deb"], capture_output=True, text=True, check=False, **options)

    assert "micromamba is required" in make_deb().stderr.splitlines()[0]
    (programs / "micromamba").symlink_to(shutil.which("micromamba"))
    result = make_deb()
    assert result.returncode == 0, result
    (package,) = source.glob("dist/*.deb")
    return package


@pytest.mark.xdist_group("packages-rebuilt")
def test_package_is_small_and_needs_no_python(rebuilt: Path) -> None:
    """An interpreter that is not stripped would exceed this size."""
    assert rebuilt.stat().st_size <= 22_000_000
    assert "python" not in subprocess.check_output(["dpkg-deb", "--field", rebuilt, "Depends"], text=True)


@pytest.mark.xdist_group("packages-rebuilt")
def test_build_is_reproducible(deb: Path, rebuilt: Path) -> None:
    """Two builds have identical contents, regardless of compression."""
    for part in ("--ctrl-tarfile", "--fsys-tarfile"):
        first, second = (
            subprocess.run(["dpkg-deb", part, str(package)], check=True, capture_output=True).stdout
            for package in (deb, rebuilt)
        )
        assert first == second


@pytest.mark.xdist_group("packages-rebuilt")
@pytest.mark.needs("lintian")
def test_lintian_finds_no_error(rebuilt: Path) -> None:
    """Apart from those explained in lintian-overrides."""
    command = ["lintian", "--fail-on", "error", "--allow-root", str(rebuilt)]
    checked = subprocess.run(command, capture_output=True, text=True, check=False)
    assert checked.returncode == 0, checked.stdout + checked.stderr


@pytest.mark.xdist_group("packages-deb")
def test_package_recommends_apprise(node: Machine) -> None:
    """The quick start sends alerts with it."""
    assert node.do("dpkg-query --show --showformat '${Recommends}' leader") == "apprise"


@pytest.mark.xdist_group("packages-deb")
def test_environment_is_isolated(node: Machine) -> None:
    """The system's Python does not see it, and the commands ignore a crontab's PYTHONPATH."""
    assert node.run("python3 -c 'import leader'").code != 0
    node.write("/srv/evil/leader/__init__.py", "raise SystemExit('evil')")
    assert node.do("PYTHONPATH=/srv/evil leader --version").startswith("leader ")
    assert node.run("PYTHONPATH=/srv/evil leader-once").code == 2


@pytest.mark.xdist_group("packages-deb")
@pytest.mark.needs("man", "zsh", "fish")
def test_man_pages_and_shell_completions_are_installed(node: Machine) -> None:
    """Each command and leader.toml has a man page, and bash, zsh and fish find their completions."""
    names = ["leader", *(f"leader-{name}" for name in COMMANDS)]
    node.do(f"man --where {' '.join(names)} leader.toml")
    for folder, name in COMPLETIONS.items():
        node.do(f"test -s /usr/share/{folder}/{name}")
    assert node.do("bash -c '. /usr/share/bash-completion/completions/leader; complete -p leader'")
    assert "_leader" in node.do("zsh -fc 'autoload -Uz compinit && compinit -u -D; print $_comps[leader]'")
    assert "status" in node.do("HOME=/root fish --command 'complete -C \"leader stat\"'")
    assert "-c" in node.do("HOME=/root fish --command 'complete -C \"leader-once -\"'")
    assert node.do("bash -c '. /usr/share/bash-completion/completions/leader-once; complete -p leader-once'")


@pytest.mark.xdist_group("packages-deb")
def test_installation_compiles_all_bytecode(node: Machine) -> None:
    """Running as root rewrites no bytecode. Other users cannot write it, and would compile on every call."""
    node.do("touch /run/before")
    node.do("/usr/lib/leader/bin/python -c 'import leader.cli.main, leader.agent.agent'; leader --version")
    assert node.do("dpkg --verify leader") == ""
    assert node.do("find /usr/lib/leader -newer /run/before") == ""
