"""Reading a crontab that is not installed yet, and guessing its format."""

from dataclasses import replace

import pytest

from leader.jobs.crontab.crontab_file import MAX_CRONTAB_BYTES, CrontabTooLargeError
from leader.jobs.crontab.draft import STDIN_NAME, load_draft, read_draft
from tests.support.scheduler import scheduler_crontab
from tests.unit.jobs.crontab import parsed_lines

HOST = replace(
    parsed_lines.HOST,
    is_user={"app", "backup"}.__contains__,
    has_program=lambda name, _path: name == "backup",
)


def test_draft_is_read_up_to_the_size_limit(tmp_path):
    """The error has the line in which the limit is exceeded."""
    path, content = tmp_path / "draft", b"\n\n".ljust(MAX_CRONTAB_BYTES, b"#")
    path.write_bytes(content)
    assert len(read_draft(str(path)).content) == MAX_CRONTAB_BYTES
    path.write_bytes(content + b"#\n\n")
    with pytest.raises(CrontabTooLargeError) as error:
        read_draft(str(path))
    assert error.value.number == 3


@pytest.mark.parametrize(
    ("name", "has_users", "user"),
    [("deploy/cron.d/app", True, ""), ("deploy/crontabs/app", False, "app"), ("crontabs/web", False, "")],
)
def test_directory_named_like_one_of_crons_decides_the_format(name, has_users, user):
    """The file's name is its user only if that user exists."""
    draft = load_draft(name, "@daily app job\n", HOST)
    assert (draft.has_users, draft.owner, draft.is_format_guessed) == (has_users, user, False)


@pytest.mark.parametrize(
    ("command", "has_users"),
    [("app job", True), ("job now", False), ("backup now", False), ("app -v", False)],
)
def test_user_column_is_guessed_from_a_user_that_is_no_program(command, has_users):
    """`backup` is both, and only a program is followed by an option."""
    draft = load_draft("jobs.cron", f"@daily {command}\n", HOST)
    assert (draft.has_users, draft.is_format_guessed) == (has_users, True)


@pytest.mark.parametrize("is_deploy_check", [False, True])
def test_format_of_standard_input_is_guessed_only_in_a_deploy_check(is_deploy_check):
    """Otherwise it comes from `crontab -l`."""
    draft = load_draft(STDIN_NAME, "@daily app job\n", replace(HOST, is_deploy_check=is_deploy_check))
    assert draft.has_users == draft.is_format_guessed == is_deploy_check


def test_draft_for_leader_cron_has_no_user_column_in_any_directory():
    """The scheduler's user runs all lines."""
    scheduler = scheduler_crontab("")
    draft = load_draft("deploy/cron.d/app", "@daily app job\n", HOST.with_scheduler(scheduler))
    assert (draft.has_users, draft.owner) == (False, scheduler.user)
