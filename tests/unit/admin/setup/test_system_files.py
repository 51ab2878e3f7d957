"""The files of `--install-service` are the packages' own, and its record keeps its meaning."""

import pytest

from leader.admin.setup.installation import system_files
from leader.admin.setup.installation.system_files import is_unchanged, list_system_files, read_record
from tests.support.node import PROJECT

EMPTY_SHA256 = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"


@pytest.mark.parametrize("has_selinux", [False, True])
def test_files_name_the_environment_and_hide_the_shadow_files_unless_selinux_forbids_it(
    tmp_path, monkeypatch, has_selinux
):
    """No path of the package is left."""
    (tmp_path / "share").mkdir()
    (tmp_path / "share/leader").symlink_to(PROJECT / "packaging")
    (tmp_path / "bin").symlink_to(PROJECT / "packaging/bin")
    monkeypatch.setattr(system_files, "SELINUX_STATE", tmp_path if has_selinux else tmp_path / "missing")
    texts = {file.path.name: file.content for file in list_system_files(tmp_path)}
    assert not [name for name, text in texts.items() if "/usr/lib/leader" in text]
    assert f"qr(^{tmp_path}/bin/)" in texts["leader-pip.conf"]
    assert ("-/etc/shadow" in texts["leader-scan@.service"]) is not has_selinux


def test_record_of_version_1_identifies_its_files_and_a_damaged_one_none(tmp_path, monkeypatch):
    """A file that cannot be identified is kept."""
    record, unit, link = (tmp_path / name for name in ("record", "unit", "link"))
    monkeypatch.setattr(system_files, "RECORD_FILE", record)
    unit.touch()
    link.symlink_to("/srv/bin/leader")
    valid = f'{{"version": 1, "checksums": {{"{unit}": "{EMPTY_SHA256}", "{link}": "link:/srv/bin/leader"}}}}'
    for text in (valid, valid[:-1], "[]", '{"checksums": 1}'):
        record.write_text(text)
        assert [is_unchanged(path, read_record()) for path in (unit, link)] == [text == valid] * 2
