"""Editing one setting in configuration files of many layouts."""

import re

import pytest

from leader.admin.reconfigure.setting_edit import edit_setting, parse_document
from leader.admin.reconfigure.setting_syntax import KEYS, parse_key, parse_value
from leader.admin.setup.files import render_configuration
from leader.config.show import example
from leader.errors import Refused

USERS = ("jobs", "users")
PRIORITY = ("elections", "reports", "priority")
LAYOUTS = {
    "written by setup": render_configuration(["rediss://web1"], "", password=True, certificate=True),
    "written by init": example(),
    "no final newline": "[jobs] # one\nkeep_output = true # two",
    "dotted keys": '# one\njobs.users = ["a"]\nelections.reports.priority = 1\n# two\n[node]\n',
    "dotted election": "[elections]\n# one\nreports.priority = 1\n",
    "inline tables": 'jobs = {users = ["a"]} # one\nelections = {reports = {priority = 1}}\n',
    "empty inline tables": "jobs = {}\nelections = {} # one\n",
    "empty elections": "[elections]\n# one\n[api]\n",
    "repeated jobs": '[jobs]\nkeep_output = true\n[node]\n# one\n[jobs] # two\nusers = ["a"]\n',
    "scattered elections": "[elections.a]\n# one\n[api]\n[elections.reports]\npriority = 1\n# two\n[node]\n",
    "nested table": '[fitness]\nrise = 1\n[fitness.min_free_disk]\n"/a" = "1%"\n# one\n[api]\n',
}


def comments(text: str) -> set[str]:
    """Return the comments of a file that has no # in a string."""
    return set(re.findall(r"#.*", text))


@pytest.mark.parametrize("text", LAYOUTS.values(), ids=LAYOUTS)
def test_each_kind_of_key_can_be_set_and_removed_in_each_layout(text: str) -> None:
    """All comments are kept."""
    keys = ("jobs.users", "node.observer", "fitness.min_free_disk", "fitness.fall", "api.listen")
    for key in (*keys, "elections.default.priority"):
        path = parse_key(key.replace("default", "reports"))
        value = parse_value(path, [KEYS[key].example or KEYS[key].default])
        edited = edit_setting(text, path, value)
        removed = edit_setting(edited, path, None)
        for result, expected in ((edited, value), (removed, None)):
            table = parse_document(result)
            for name in path[:-1]:
                table = table.get(name, {})
            assert table.get(path[-1]) == expected
            assert comments(result) == comments(text)


def test_only_the_value_changes_in_a_file_with_crlf_and_byte_order_mark() -> None:
    """An added line gets the file's line ending."""
    text = "\ufeff# head\r\n[jobs]\r\nkeep_output = true  # why\r\n"
    assert edit_setting(text, ("jobs", "keep_output"), False) == text.replace("true", "false")
    assert edit_setting(text, USERS, ["a"]) == text + 'users = ["a"]\r\n'


@pytest.mark.parametrize(("usual", "rare"), [("\n", "\r\n"), ("\r\n", "\n")])
def test_lines_keep_their_own_endings_in_a_mixed_file(usual: str, rare: str) -> None:
    """An added line gets the more common ending."""
    text = f"# pasted{rare}[jobs]{usual}keep_output = true{usual}"
    assert edit_setting(text, USERS, ["a"]) == f'{text}users = ["a"]{usual}'


@pytest.mark.parametrize(
    ("path", "value", "old", "new"),
    [
        (("fitness", "interval"), "30s", '"10s"', '"30s"'),
        (("jobs", "keep_output"), False, "true", "false"),
        (USERS, ["b"], '["a"]', '["b"]'),
        (USERS, None, 'users = ["a"]\n', ""),
        (("jobs", "on_trouble"), ["send"], "true\n", 'true\non_trouble = ["send"]\n'),
    ],
)
def test_appended_jobs_block_stays_between_its_markers(
    path: tuple[str, ...], value: object, old: str, new: str
) -> None:
    """A key is changed in the table that has it, and a new one goes into the first table."""
    text = (
        '[jobs]\nkeep_output = true\n\n[fitness]\ninterval = "10s"\n\n'
        '# BEGIN BLOCK\n[jobs]\nusers = ["a"]\n# END BLOCK\n'
    )
    assert edit_setting(text, path, value) == text.replace(old, new)


def test_new_key_is_added_above_the_comment_of_the_next_table() -> None:
    """For TOML, that comment is still part of the previous table."""
    start, end = "[jobs]\nkeep_output = true\n", "\n# This machine\n[node]\n"
    assert edit_setting(start + end, USERS, ["a"]) == start + 'users = ["a"]\n' + end


def test_remaining_list_items_keep_their_comments() -> None:
    """The list is edited in place."""
    edited = edit_setting('[jobs]\nusers = [\n  "a", # first\n  "b", # second\n]\n', USERS, ["b", "c"])
    assert '"b", # second\n' in edited
    assert parse_document(edited) == {"jobs": {"users": ["b", "c"]}}


@pytest.mark.parametrize(
    "command",
    ['a "$B" \\n', "a 'b' \"c\" '''", "a\nb\r\n[jobs]\n", "a \x1b[0m \x7f\t", "grüße 🔔 \u2028 # no comment"],
)
def test_command_is_stored_exactly(command: str) -> None:
    """No character ends the string early or changes on the way."""
    edited = edit_setting("[jobs]\r\n", ("jobs", "on_trouble"), [command])
    assert parse_document(edited) == {"jobs": {"on_trouble": [command]}}


def test_command_with_double_quotes_is_written_without_escapes() -> None:
    """The file stays readable."""
    assert """['send "$A"']""" in edit_setting("", ("jobs", "on_trouble"), ['send "$A"'])


@pytest.mark.parametrize("text", ["", "[elections]\n", "elections = {}\n"])
def test_first_named_election_keeps_the_default_election(text: str) -> None:
    """Otherwise every job of the default election would stop."""
    edited = edit_setting(text, PRIORITY, 5)
    assert parse_document(edited)["elections"] == {"default": {}, "reports": {"priority": 5}}


@pytest.mark.parametrize("text", ["[elections.reports]\npriority = 1\n", "elections.reports.priority = 1\n"])
def test_removing_the_last_key_of_an_election_keeps_the_election(text: str) -> None:
    """With dotted keys, it needs a new table."""
    assert parse_document(edit_setting(text, PRIORITY, None))["elections"] == {"reports": {}}


@pytest.mark.parametrize("others", ["", "[elections.default]\n"])
def test_removing_an_election_keeps_the_comment_of_the_next_table(others: str) -> None:
    """The comment is inside the removed table for TOML, but not for a reader."""
    text = f"{others}[elections.reports]\npriority = 1\n\n# Alerts\n[jobs]\nusers = []\n"
    edited = edit_setting(text, PRIORITY[:2], None)
    assert "reports" not in edited
    assert "# Alerts" in edited
    assert parse_document(edited) == parse_document(f"{others}[jobs]\nusers = []\n")


def test_equal_value_or_missing_key_leaves_the_text_alone() -> None:
    """No table is added or merged."""
    text = LAYOUTS["repeated jobs"]
    assert edit_setting(text, USERS, ["a"]) == text
    assert edit_setting(text, PRIORITY, None) == text


@pytest.mark.parametrize("text", ["jobs = 1\n", 'jobs = "a"\n', "[[jobs]]\n"])
def test_edit_is_refused_if_the_table_is_not_a_table(text: str) -> None:
    """The error is an ordinary message."""
    with pytest.raises(Refused, match="edit the file"):
        edit_setting(text, USERS, ["a"])
