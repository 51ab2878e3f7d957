"""The options, umask and PATH that cron gets from its unit and from PAM."""

import pytest

from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN
from leader.jobs.crontab.service import default_path, pam_environment, read_cron_service, service_umask
from tests.support.inventories import CrontabTree

UNIT = "/etc/systemd/system/cron.service"


@pytest.fixture
def tree(tmp_path):
    """Provide an empty root directory."""
    return CrontabTree(tmp_path)


def test_options_are_those_of_exec_start_without_a_wrappers(tree):
    """An unknown long option would make the whole command line invalid."""
    tree.write("Description=cron -s\nExecStart=/bin/wrapper --quiet /usr/sbin/crond -n -m off\n", UNIT)
    assert read_cron_service(tree.root).options == {"-n": "", "-m": "off"}


@pytest.mark.parametrize(("text", "umask"), [("", 0), ("UMask=0077\nUMask=0027", 0o027), ("UMask=u=rwx", 0)])
def test_umask_is_the_last_value_if_that_is_octal(tree, text, umask):
    """It comes from a drop-in for all services here."""
    tree.write("[Service]\n", UNIT)
    tree.write(f"{text}\n", "/etc/systemd/system/service.d/umask.conf")
    assert service_umask(tree.root) == umask


@pytest.mark.parametrize(("target", "umask"), [("cron.service", 0o077), ("other.service", 0o027)])
def test_linked_unit_counts_unless_it_is_an_alias(tree, target, umask):
    """`systemctl link` keeps the name. After an alias, the search goes on to the other names."""
    tree.write("UMask=0027\n", "/etc/systemd/system/crond.service")
    (tree.root / UNIT[1:]).symlink_to(tree.write("UMask=0077\n", f"/opt/{target}"))
    assert service_umask(tree.root) == umask


@pytest.mark.parametrize(("cron", "path"), [(DEBIAN, "/pam"), (CRONIE, "/unit"), (BUSYBOX, BUSYBOX.path)])
def test_option_p_takes_the_path_from_pam_or_the_unit(tree, cron, path):
    """BusyBox has no such option, and cronie's own PATH overrides that of PAM."""
    tree.write("Environment=PATH=/unit\nExecStart=/usr/sbin/cron -P\n", UNIT)
    tree.write("PATH=/pam\n", "/etc/environment")
    for name in ("cron", "crond"):
        tree.write("session required pam_env.so\n", f"/etc/pam.d/{name}")
    assert default_path(tree.root, cron) == path


def test_cron_without_a_pam_file_ignores_the_systems_variables(tree):
    """It was built without PAM."""
    tree.write("PROXY=on\n", "/etc/environment")
    assert pam_environment(tree.root, DEBIAN) == {}
