"""The file of holders."""

import json
from dataclasses import replace

import pytest

from leader.protocol.calls import LeaseHolder, QuorumCompatibilityKey
from leader.protocol.resume import LeaseResumeScope, encode_holder_file, read_hook_terms, resumable_holders

HERE = LeaseResumeScope("boot", "machine", "8:1", "prod", "a", QuorumCompatibilityKey(1, "list", 1000))
OLD, NEW = LeaseHolder("a", "a-0", 7), LeaseHolder("a", "a-1", 7)


def test_every_election_has_its_own_holders() -> None:
    """And those without any are left out."""
    text = encode_holder_file(HERE, {"default": (OLD, NEW), "mail": (OLD,), "none": ()})
    assert resumable_holders(text, HERE) == {"default": (OLD, NEW), "mail": (OLD,)}


def test_only_the_newest_term_of_an_election_counts() -> None:
    """An older leadership is over for good."""
    earlier = LeaseHolder("a", "a-0", 6)
    assert resumable_holders(encode_holder_file(HERE, {"default": (earlier, NEW)}), HERE) == {
        "default": (NEW,)
    }


def test_another_nodes_holder_is_not_resumed() -> None:
    """Whoever wrote it there."""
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
        encode_holder_file(HERE, {"default": (OLD,)}).replace('{"default": ["a:a-0:7"]}', "[]"),
    ],
)
def test_a_file_that_makes_no_sense_resumes_nothing(text: str) -> None:
    """Half written, of another program or another version: no holder, and no crash."""
    assert resumable_holders(text, HERE) == {}


def test_nothing_is_resumed_where_the_boot_is_not_known() -> None:
    """A kernel that does not tell: the file may be from before a reboot, and its holder long over."""
    nowhere = replace(HERE, boot="")
    assert resumable_holders(encode_holder_file(nowhere, {"default": (NEW,)}), nowhere) == {}


def test_what_hooks_have_set_up_is_known_after_a_restart() -> None:
    """Under another configuration, too; and only for the elections that have hooks now."""
    text = encode_holder_file(HERE, {"default": (NEW,)}, {"default": 7, "mail": 0})
    moved = replace(HERE, configuration=QuorumCompatibilityKey(2, "other list", 1000))
    assert read_hook_terms(text, moved, ("default", "mail")) == {"default": 7, "mail": 0}
    assert read_hook_terms(text, moved, ("mail",)) == {"mail": 0}


def test_what_a_file_names_as_held_is_set_up_if_it_says_nothing_of_hooks() -> None:
    """They are new in the configuration: `on_gained` is for a leadership that begins."""
    assert read_hook_terms(encode_holder_file(HERE, {"default": (OLD, NEW)}), HERE, ("default", "mail")) == {
        "default": 7,
        "mail": 0,
    }


@pytest.mark.parametrize(
    "here", [replace(HERE, boot="another"), replace(HERE, directory="8:2"), replace(HERE, boot="")]
)
def test_nothing_is_set_up_anywhere_else(here: LeaseResumeScope) -> None:
    """After a reboot all is gone; a copy of the directory says nothing of this machine."""
    assert read_hook_terms(encode_holder_file(HERE, {}, {"default": 7}), here, ("default",)) == {"default": 0}


@pytest.mark.parametrize("text", ["", "{", "null", "[]", "{}", '{"place": {}, "holders": {}}'])
def test_a_file_that_makes_no_sense_says_nothing_of_hooks(text: str) -> None:
    """Half written, of another program or another version: no crash."""
    assert read_hook_terms(text, HERE, ("default",)) == {"default": 0}
