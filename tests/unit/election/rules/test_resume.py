"""The format of the holder file, and the state of the term's writes."""

import json
from dataclasses import replace

import pytest

from leader.election.rules.calls import LeaseHolder, QuorumCompatibilityKey
from leader.election.rules.resume import (
    LeaseResumeScope,
    TermWriteTracker,
    encode_holder_file,
    read_hook_terms,
    resumable_holders,
)

HERE = LeaseResumeScope("boot", "machine", "8:1", "prod", "a", QuorumCompatibilityKey(1, "list", 1000))
OLD, NEW = LeaseHolder("a", "a-0", 7), LeaseHolder("a", "a-1", 7)


def test_holder_file_stores_holders_per_election() -> None:
    """Elections without holders are omitted."""
    text = encode_holder_file(HERE, {"default": (OLD, NEW), "mail": (OLD,), "none": ()})
    assert resumable_holders(text, HERE) == {"default": (OLD, NEW), "mail": (OLD,)}
    assert "none" not in json.loads(text)["holders"]


def test_only_newest_term_of_an_election_is_resumable() -> None:
    """An older leadership has ended permanently."""
    earlier = LeaseHolder("a", "a-0", 6)
    assert resumable_holders(encode_holder_file(HERE, {"default": (earlier, NEW)}), HERE) == {
        "default": (NEW,)
    }


def test_another_nodes_holder_is_not_resumed() -> None:
    """It does not matter who wrote it to the file."""
    assert resumable_holders(encode_holder_file(HERE, {"default": (LeaseHolder("b", "b-0", 7),)}), HERE) == {
        "default": ()
    }


@pytest.mark.parametrize(
    "text",
    [
        "",
        "{",
        "null",
        "[]",
        "{}",
        '"place"',
        json.dumps({"place": None, "holders": {}}),
        encode_holder_file(HERE, {"default": (OLD,)})[:-1],
        encode_holder_file(HERE, {"default": (OLD,)}).replace("a:a-0:7", "a:a-0"),
        encode_holder_file(HERE, {"default": (OLD,)}).replace('"a:a-0:7"', "7"),
        encode_holder_file(HERE, {"default": (OLD,)}).replace('["a:a-0:7"]', "7"),
        encode_holder_file(HERE, {"default": (OLD,)}).replace('["a:a-0:7"]', "[]"),
        encode_holder_file(HERE, {"default": (OLD,)}).replace('{"default": ["a:a-0:7"]}', "[]"),
    ],
)
def test_malformed_holder_file_resumes_nothing(text: str) -> None:
    """A partial file, or one from another program or version, yields no holder and no crash."""
    assert resumable_holders(text, HERE) == {}


def test_nothing_is_resumed_if_boot_id_is_unknown() -> None:
    """If the kernel gives no boot id, the file may predate a reboot and its holder may have expired."""
    unknown_boot = replace(HERE, boot="")
    assert resumable_holders(encode_holder_file(unknown_boot, {"default": (NEW,)}), unknown_boot) == {}


def test_hook_terms_are_restored_after_restart() -> None:
    """This also works under another configuration, but only for elections that have hooks now."""
    text = encode_holder_file(HERE, {"default": (NEW,)}, {"default": 7, "mail": 0})
    moved = replace(HERE, configuration=QuorumCompatibilityKey(2, "other list", 1000))
    assert read_hook_terms(text, moved, ("default", "mail")) == {"default": 7, "mail": 0}
    assert read_hook_terms(text, moved, ("mail",)) == {"mail": 0}


def test_hook_term_defaults_to_holder_term_if_file_has_no_hook_terms() -> None:
    """The hooks are new in the configuration, and `on_gained` runs only when a leadership begins."""
    text = encode_holder_file(HERE, {"default": (replace(OLD, term=6), NEW)})
    assert read_hook_terms(text, HERE, ("default", "mail")) == {"default": 7, "mail": 0}


@pytest.mark.parametrize(
    "here", [replace(HERE, boot="another"), replace(HERE, directory="8:2"), replace(HERE, boot="")]
)
def test_hook_terms_from_another_boot_or_directory_are_ignored(here: LeaseResumeScope) -> None:
    """A reboot undoes the hooks' setup, and a copied directory says nothing about this machine."""
    assert read_hook_terms(encode_holder_file(HERE, {}, {"default": 7}), here, ("default",)) == {"default": 0}


@pytest.mark.parametrize("text", ["", "{", "null", "[]", "{}", '{"place": {}, "holders": {}}'])
def test_malformed_holder_file_yields_no_hook_terms(text: str) -> None:
    """A partial file, or one from another program or version, causes no crash."""
    assert read_hook_terms(text, HERE, ("default",)) == {"default": 0}


def test_hook_terms_are_ignored_if_boot_id_is_unknown() -> None:
    """The file may predate a reboot."""
    unknown_boot = replace(HERE, boot="")
    text = encode_holder_file(unknown_boot, {}, {"default": 7})
    assert read_hook_terms(text, unknown_boot, ("default",)) == {"default": 0}


def test_term_is_requested_once_and_again_after_a_failure_and_its_delay() -> None:
    """A lower term that is requested or saved later changes nothing."""
    writes = TermWriteTracker(5)
    writes.on_requested(7)
    writes.on_requested(6)
    assert (writes.was_requested(7), writes.was_requested(8), writes.needs_write(7, 0)) == (
        True,
        False,
        False,
    )
    writes.on_failed(retry_at=100)
    assert (writes.needs_write(7, 99), writes.needs_write(7, 100), writes.is_saved(7)) == (False, True, False)
    writes.on_saved(7)
    writes.on_saved(6)
    assert (writes.is_saved(7), writes.is_saved(8)) == (True, False)
