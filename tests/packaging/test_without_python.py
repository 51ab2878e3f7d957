"""The package on minimal Debian machines that have no Python: its interpreter, OpenSSL and trust store."""

import ast
import json
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.packaging.bare import ADDRESSES, readme_script
from tests.packaging.debian import debian_machines, debian_root
from tests.packaging.machine import SHARED, Machine
from tests.packaging.quick_start_steps import assert_is_leader_job_runs_once_a_minute, pasted, start_cron
from tests.support.certificates import Authority
from tests.support.kernel import PLAIN_SUCCESS
from tests.support.quick_start import GUARD_WITH_IS_LEADER, INSTALL_PACKAGE, JOIN, PRINT_TOKEN, SET_UP, TOP

pytestmark = [
    pytest.mark.stage("debian13"),
    pytest.mark.needs("root", "ip", "nsenter", "unshare", "openssl"),
    pytest.mark.timeout(900),
]
PYTHON = "/usr/lib/leader/bin/python"
OPENSSL_DIRECTORIES = {12: "/usr/lib/leader/base/openssl", 13: r"/usr/lib/\w+-linux-gnu"}
SYSTEM_STORE = "/etc/ssl/certs/ca-certificates.crt"
START_SERVER = f"""
systemd-run --unit=server --service-type=exec \
  bash -c 'exec -a redis-server redis-check-rdb "$@"' bash --save '' --port 0 --protected-mode no \
  --tls-port 6380 --tls-cert-file {SHARED}/server.pem --tls-key-file {SHARED}/server.key --tls-auth-clients no
until ss -ltn | grep -q :6380; do sleep 0.1; done
"""
LIST_MISSING_MODULES = """
import importlib, json, sys, warnings
warnings.simplefilter("ignore")
missing = []
for name in sys.argv[1:]:
    try:
        importlib.import_module(name)
    except ImportError:
        missing.append(name)
print(json.dumps(missing))
"""


@pytest.fixture(params=[12, 13], ids="debian{}".format)
def version(request) -> int:
    """Each Debian version. The package's Python needs a newer OpenSSL than that of Debian 12."""
    return request.param


def install(node: Machine) -> None:
    """Run step 1 of the quick start without recommended packages, and assert that it brings no Python."""
    # These machines have no network, and must keep their package lists.
    command = INSTALL_PACKAGE.removeprefix("apt update\n").strip()
    node.do(readme_script(f"{command} --no-install-recommends"), within_s=300)
    assert "python" not in node.do("dpkg-query --show; ls /usr/bin /usr/lib /usr/local/bin")


@pytest.fixture
def node(version: int, deb: Path) -> Iterator[Machine]:
    """Boot one machine, and install the package."""
    with debian_machines(debian_root(version), deb, ADDRESSES[0]) as (booted,):
        install(booted)
        yield booted


def assert_agent_uses_expected_openssl(node: Machine, version: int) -> None:
    """Assert that both libraries come from the one directory. Paths begin with that of the machine."""
    mapped = node.do(f"cat /proc/{node.shown('leader', 'MainPID')}/maps")
    libraries = set(re.findall(r"(/usr/lib/\S+)/(libssl|libcrypto)\.so", mapped))
    assert sorted(name for _, name in libraries) == ["libcrypto", "libssl"]
    assert all(re.fullmatch(OPENSSL_DIRECTORIES[version], folder) for folder, _ in libraries), libraries


def test_quick_start_runs_its_line_once_a_minute_over_tls(version: int, deb: Path) -> None:
    """These are steps 1 to 5. `top` and the doctor then work too."""
    with debian_machines(debian_root(version), deb, *ADDRESSES[:3]) as nodes:
        for node in nodes:
            start_cron(node)
            install(node)
        nodes[0].do(readme_script(SET_UP))
        for node in nodes[1:]:
            pasted(node, JOIN, nodes[0].do(PRINT_TOKEN))
        for node in nodes:
            node.do(readme_script(GUARD_WITH_IS_LEADER))
        assert_is_leader_job_runs_once_a_minute(nodes)

        node = nodes[-1]
        assert node.do("cat /etc/leader/leader.toml").count(f'"rediss://{ADDRESSES[0]}:7380') == 1
        assert_agent_uses_expected_openssl(node, version)
        assert PLAIN_SUCCESS in node.do("leader job runs date")
        findings = json.loads(node.run("leader doctor --json").output)["findings"]
        assert [each["code"] for each in findings if each["severity"] == "critical"] == []
        node.write("/root/typed", f"stty cols 100 rows 30; TERM=xterm {TOP}")
        quit_when_shown = f"until grep -qs 'date.*{PLAIN_SUCCESS}' /root/top; do sleep 0.5; done; printf q"
        node.do(f"({quit_when_shown}) | script -qefc 'sh /root/typed' /root/top")


def test_server_is_trusted_only_through_the_systems_store(node: Machine, tmp_path: Path) -> None:
    """The machines have neither SSL_CERT_FILE nor SSL_CERT_DIR, which would hide a wrong built-in path."""
    authority = Authority(tmp_path)
    for file in (authority.ca_file, *authority.issue("server", f"IP:{ADDRESSES[0]}")):
        shutil.copy(file, node.shared)
    node.do(f"set -e{START_SERVER}")
    set_up = f"leader setup rediss://{ADDRESSES[0]}:6380"
    refusal = node.run(set_up)
    assert (refusal.code > 0, "certificate" in refusal.stderr) == (True, True), refusal

    # The new authority becomes the only one in the system's store.
    node.do(f"cp {SHARED}/ca.pem /usr/local/share/ca-certificates/test.crt; : > /etc/ca-certificates.conf")
    node.do("update-ca-certificates --fresh")
    node.do(set_up)
    node.wait_for("leader", lambda: node.succeeds("leader is-leader"), "the node leads")
    trusted = "import ssl; print(*(c['subject'] for c in ssl.create_default_context().get_ca_certs()))"
    assert node.do(f'{PYTHON} -c "{trusted}"') == "((('commonName', 'ca'),),)"
    paths = "import ssl; p = ssl.get_default_verify_paths(); print(p.openssl_cafile, p.openssl_capath)"
    assert node.do(f"realpath $({PYTHON} -c '{paths}')").split() == [SYSTEM_STORE, "/etc/ssl/certs"]


def test_reinstallation_chooses_openssl_again(node: Machine, version: int) -> None:
    """That is the step after a distribution upgrade. It begins with the links of the other version."""
    links = "/usr/lib/leader/base/lib/libssl.so.3 /usr/lib/leader/base/lib/libcrypto.so.3"
    node.do(f"rm {links}" if version == 12 else f"for f in {links}; do ln -s ../openssl/${{f##*/}} $f; done")
    node.do(readme_script(f"apt reinstall ./leader_*.deb; leader setup {ADDRESSES[0]}"), within_s=300)
    assert_agent_uses_expected_openssl(node, version)


def imported_standard_modules(file: Path) -> Iterator[str]:
    """Yield the names of the standard library that a file imports, even in a function or conditionally."""
    for node in ast.walk(ast.parse(file.read_bytes())):
        names = []
        if isinstance(node, ast.Import):
            names = [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and not node.level:
            names = [node.module, *(f"{node.module}.{alias.name}" for alias in node.names)]
        yield from (name for name in names if name.partition(".")[0] in sys.stdlib_module_names)


def test_every_module_that_the_product_or_a_library_imports_is_present(
    node: Machine, deb: Path, tmp_path: Path
) -> None:
    """The only names that fail are those that a complete Python lacks too, such as modules for Windows."""
    subprocess.run(["dpkg-deb", "--extract", deb, tmp_path], check=True)
    libraries = tmp_path / "usr/lib/leader/dist-packages"
    standard = sorted({*imported_standard_modules(file) for file in libraries.rglob("*.py")})
    assert {"sqlite3", "ssl", "ctypes", "decimal"} <= set(standard)
    extensions = [file.name.partition(".")[0] for file in tmp_path.rglob("lib-dynload/*.so")]
    files = (file.relative_to(libraries).with_suffix("") for file in libraries.glob("leader/**/*.py"))
    own = [".".join(file.parts) for file in files]

    expected = subprocess.check_output([sys.executable, "-c", LIST_MISSING_MODULES, *standard], text=True)
    node.write("/run/missing.py", LIST_MISSING_MODULES)
    (node.shared / "names").write_text(" ".join((*standard, *extensions, *own)))
    assert json.loads(node.do(f"{PYTHON} -I /run/missing.py $(cat {SHARED}/names)")) == json.loads(expected)
