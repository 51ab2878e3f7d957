"""The inventory, and the scanner's versions of the crontabs and commands, as the agent decodes them."""

import json
from dataclasses import asdict, replace

import pytest

from leader.base.capacity import MAX_LINES
from leader.base.codec import encode_json
from leader.base.durations import DAY_MS
from leader.jobs.crontab.file_access import CalledCommand, UserCredentials
from leader.jobs.inventory.command_monitor import decode_commands, encode_commands
from leader.jobs.inventory.crontab_versions import CrontabVersion, CrontabVersions
from leader.jobs.inventory.wire import (
    MAX_INVENTORY_BYTES,
    MAX_OFFSET_CHANGES,
    decode_inventory,
    decode_versions,
    encode_inventory,
)
from leader.model.inventory import (
    MAX_COMMAND_DIGEST,
    MAX_ISSUES,
    CrontabInventory,
    CrontabIssue,
    GuardedCrontabLine,
    LineResultRules,
)

LINE = GuardedCrontabLine("pay", file="/etc/crontab", is_claiming=True)
INVENTORY = CrontabInventory((LINE,), findings=(CrontabIssue("code", "/etc/crontab", 1),))
TEXT = encode_inventory(INVENTORY)


def decode_with(path: tuple[str | int, ...], value: object) -> CrontabInventory | None:
    """Decode `INVENTORY` with one value of its JSON replaced."""
    parent = document = json.loads(TEXT)
    for key in path[:-1]:
        parent = parent[key]
    parent[path[-1]] = value
    return decode_inventory(json.dumps(document))


@pytest.mark.parametrize("key", ["zones", "schedules", "lines", "findings"])
def test_further_items_of_a_row_are_ignored(key: str) -> None:
    """A later release may add them."""
    assert decode_with((key, 0), [*json.loads(TEXT)[key][0], "new"]) == INVENTORY


@pytest.mark.parametrize(
    ("path", "valid", "invalid"),
    [
        *((("schedules", 0, item), 2**bits - 1, 2**bits) for item, bits in enumerate((60, 24, 32, 13, 7), 1)),
        *((("schedules", 0, item), 0, -1) for item in range(1, 6)),
        (("zones", 0, 1), DAY_MS, DAY_MS + 1),
        (("zones", 0, 1), -DAY_MS, -DAY_MS - 1),
        (("zones", 0, 2), [[0, 0]] * MAX_OFFSET_CHANGES, [[0, 0]] * (MAX_OFFSET_CHANGES + 1)),
        (("zones",), [["", 0, []]] * (MAX_LINES + 1), [["", 0, []]] * (MAX_LINES + 2)),
        (("files",), [""] * MAX_LINES, [""] * (MAX_LINES + 1)),
        (("findings",), [["code", "", 0]] * MAX_ISSUES, [["code", "", 0]] * (MAX_ISSUES + 1)),
        (("lines", 0, 0), "a", "a b"),
        (("lines", 0, 3), 0, 1),
        (("lines", 0, 3), 0, -1),
        (("command_digests",), [MAX_COMMAND_DIGEST], [MAX_COMMAND_DIGEST + 1]),
        (("command_digests",), [0], [-1]),
        (("command_digests",), [None], [None, None]),
    ],
    ids=lambda value: str(value)[:24],
)
def test_inventory_is_rejected_just_beyond_a_limit(
    path: tuple[str | int, ...], valid: object, invalid: object
) -> None:
    """Anyone with the Redis password can publish one."""
    assert decode_with(path, valid) is not None
    assert decode_with(path, invalid) is None


def test_text_is_rejected_just_beyond_the_size_limit() -> None:
    """It is checked before it is parsed."""
    assert decode_inventory(TEXT.ljust(MAX_INVENTORY_BYTES)) == INVENTORY
    assert decode_inventory(TEXT.ljust(MAX_INVENTORY_BYTES + 1)) is None


def test_optional_keys_are_omitted_while_they_are_empty() -> None:
    """The previous release must compute the same digest. A plain name is known to be chosen."""
    text = encode_inventory(CrontabInventory((replace(LINE, is_named=True),)))
    keys = ["zones", "schedules", "files", "lines", "scan_errors", "findings", "skips_running_lines"]
    assert list(json.loads(text)) == keys


@pytest.mark.parametrize("jobs", [None, (), (("pay", "default"),)])
def test_jobs_without_a_program_are_decoded_unchanged(jobs) -> None:
    """None means that the scanner has not looked."""
    inventory = replace(INVENTORY, jobs_without_program=jobs)
    assert decode_inventory(encode_inventory(inventory)) == inventory


@pytest.mark.parametrize(
    "item", [{"label": "task-mark"}, {"result_rules": LineResultRules(alert_after=3)}, {"ask_reason": "loop"}]
)
def test_each_optional_item_of_a_line_is_encoded_without_the_others(item: dict) -> None:
    """A row ends after the last item that is set."""
    line = GuardedCrontabLine("pay", **item)
    assert asdict(decode_inventory(encode_inventory(CrontabInventory((line,)))).lines[0]) == asdict(line)


def test_control_characters_in_an_inventory_are_replaced() -> None:
    """Rejecting the inventory would hide all lines of its node."""
    text = (
        TEXT.replace("root", "\\u001b")
        .replace("crontab", "\\udcff")
        .replace("UTC", "\\n")
        .replace("* *", "\\t")
    )
    inventory = decode_inventory(text)
    (line,), (finding,) = inventory.lines, inventory.findings
    assert (line.user, line.file, finding.file) == ("?", "/etc/?", "/etc/?")
    assert (line.zone.name, line.schedule.text) == ("?", "? ? *")


def test_versions_are_sent_as_rows_that_may_grow() -> None:
    """After an upgrade, the new scanner answers the previous agent until that reloads."""
    versions = CrontabVersions({"/etc/crontab": CrontabVersion("id", 1, 2, 3, is_triggered=True)}, 4)
    document = json.loads(encode_json(versions))
    assert document == {"files": {"/etc/crontab": ["id", 1, 2, 3, True, False, False]}, "pid_file_ms": 4}
    document["files"]["/etc/crontab"].append("new")
    assert decode_versions(json.dumps(document | {"new": 1})) == versions


def test_unprintable_file_name_is_cleaned() -> None:
    """Rejecting it would let one oddly named file fail the whole scan."""
    versions = CrontabVersions({"/etc/cron.d/a\x1b\udcff": CrontabVersion("id", 1)})
    assert list(decode_versions(encode_json(versions)).files) == ["/etc/cron.d/a??"]


def test_command_with_an_undecodable_path_is_kept() -> None:
    """The agent must look for the very file that cron calls."""
    commands = (CalledCommand(("/opt/\udcff/leader",), UserCredentials(1000, (1000, 27))),)
    assert decode_commands(encode_commands(commands)) == commands


@pytest.mark.parametrize("text", ["", "[1]", '{"files": {"a": ["id"]}}'])
def test_malformed_text_is_rejected(text: str) -> None:
    """A scanner that is killed may send only a part of its reply."""
    assert (decode_versions(text), decode_commands(text)) == (None, ())
