"""The programs and files that a crontab line needs, and whether its `leader` is this installation's."""

import sys

import pytest

from leader.base.paths import CRON_CALL_VARIABLE
from leader.jobs.crontab.command_lookup import is_other_command, program_paths, sourced_files
from tests.unit.jobs.crontab.parsed_lines import parse_command


@pytest.mark.parametrize(
    ("command", "paths"),
    [
        ("/opt/leader is-leader && /srv/job", ["/srv/job"]),
        ("PATH=/opt; /opt/leader is-leader && /srv/job", ["/opt/leader", "/srv/job"]),
        ("/srv/job 'unclosed", []),
    ],
)
def test_leader_is_listed_among_the_programs_only_after_a_change_of_path(command, paths):
    """Otherwise a missing `leader` has a finding of its own."""
    assert list(program_paths(parse_command(command)[1])) == paths


def test_sourced_files_are_the_first_operands_of_dot_and_source():
    """Other operands may be anything."""
    _, line = parse_command(". /srv/a /srv/b; source /srv/c; cat /srv/d")
    assert list(program_paths(line, sourced_files)) == ["/srv/a", "/srv/c"]


@pytest.mark.parametrize(("directories", "is_other"), [("own", False), ("other", True), ("plain own", False)])
def test_first_executable_leader_is_another_command_if_its_python_part_differs(
    tmp_path, monkeypatch, directories, is_other
):
    """Even root's shell skips a file without execute permission."""
    for name, mode in (("own", 0o755), ("other", 0o755), ("plain", 0o644)):
        (tmp_path / name).mkdir()
        (tmp_path / name / "leader-python").touch()
        (tmp_path / name / "leader").write_text(CRON_CALL_VARIABLE)
        (tmp_path / name / "leader").chmod(mode)
    monkeypatch.setattr(sys, "executable", str(tmp_path / "own/python"))
    paths = tuple(str(tmp_path / name / "leader") for name in directories.split())
    assert is_other_command(paths, "root") == is_other
