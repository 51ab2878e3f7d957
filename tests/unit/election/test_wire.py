"""Encoding requests as the Lua script's arguments, and decoding and validating its replies."""

import pytest

from leader.election.rules.calls import (
    MAX_TERM,
    HandoverAnnouncement,
    HeartbeatReply,
    LeaseHolder,
    LeaseOperation,
    LeaseRecord,
    LeaseRecordVersion,
    LeaseRequest,
    LeaseState,
    LeaseVerdict,
    ObserveLease,
    PublishedLeaseRecord,
    QuorumCompatibilityKey,
    ReleaseLease,
    RenewLease,
    ResumeLease,
    TakeLease,
)
from leader.election.wire import (
    REMOVE_REGISTRATION,
    RefusedRedisHeartbeatReply,
    decode,
    decode_announcement,
    decode_notice,
    encode,
    encode_announcement,
    registration_digest,
)
from leader.redis_client.keyspace import ClusterRedisKeyspace

KEYSPACE = ClusterRedisKeyspace("prod", "n1", 3)
OWN_CONFIGURATION = QuorumCompatibilityKey(2, "f" * 16, 10_000, "e" * 16, 5000)
HOLDER = LeaseHolder("n1", "abc", 7)
RECORD = ["1", "run:repl", "4", "x1", "held", "9", "n1:abc:7", "10000", ""]


def call(operation: LeaseOperation, election: str = "default") -> LeaseRequest:
    """Build a request with a recognizable nonce."""
    return LeaseRequest(election, "x1", 6, operation)


def reply(*answers: list[str], **parts: object) -> list[object]:
    """Build a reply in the script's format. `parts` override the default fields."""
    usual: dict[str, object] = {
        "format": "1", "eligibility": "ok", "process": "run:repl", "wall_ms": "1700000000000",
        "configuration": [], "answers": list(answers),
    }  # fmt: skip
    return list((usual | parts).values())


def test_keys_and_arguments_follow_documented_script_order() -> None:
    """The keys are the configuration, two for the registry and one per election.

    The caller's data follows.
    """
    keys, arguments = encode(KEYSPACE, OWN_CONFIGURATION, [call(ObserveLease(), "x")], "about me")
    assert keys == [
        "leader:prod:configuration",
        "leader:prod:nodes",
        "leader:prod:about",
        "leader:prod:election:x",
    ]
    assert arguments[:9] == [
        "1", "leader:prod:3", "2", "f" * 16, "e" * 16 + ":5000", "10000", "n1", "about me",
        registration_digest("about me"),
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("operation", "expected"),
    [
        (ObserveLease(), ["observe", "4", "x1", "6", "", "", "0", ""]),
        (
            TakeLease(LeaseRecordVersion(4, "y"), HOLDER, 10_000),
            ["take", "4", "x1", "6", "4:y", "n1:abc:7", "10000", ""],
        ),
        (
            TakeLease(
                LeaseRecordVersion(4, "y"),
                HOLDER,
                10_000,
                released=True,
                incumbent=True,
                updates_configuration=True,
            ),
            ["take", "4", "x1", "6", "4:y", "n1:abc:7", "10000", "released,sitting,updates"],
        ),
        (RenewLease(HOLDER, 10_000), ["renew", "4", "x1", "6", "", "n1:abc:7", "10000", ""]),
        (ResumeLease(HOLDER, "def", 10_000), ["resume", "4", "x1", "6", "", "n1:abc:7", "10000", "def"]),
        (ReleaseLease(HOLDER), ["release", "4", "x1", "6", "", "n1:abc:7", "0", ""]),
        (ReleaseLease(HOLDER, "n2"), ["release", "4", "x1", "6", "", "n1:abc:7", "0", "n2"]),
    ],
)
def test_each_lease_operation_is_encoded_as_eight_arguments(
    operation: LeaseOperation, expected: list[str]
) -> None:
    """They are in the order that the script documents."""
    _, arguments = encode(KEYSPACE, OWN_CONFIGURATION, [call(operation)], "")
    assert arguments[9:] == expected


def test_requests_for_same_election_share_one_key() -> None:
    """Each request refers to the key by its index."""
    keys, arguments = encode(
        KEYSPACE,
        OWN_CONFIGURATION,
        [call(ObserveLease(), "x"), call(ObserveLease(), "y"), call(ObserveLease(), "x")],
        "",
    )
    assert len(keys) == 5
    assert arguments[10::8] == ["4", "5", "4"]


def test_heartbeat_reply_is_fully_decoded() -> None:
    """It contains the record, configuration, clock and process."""
    raw = reply(
        ["observed", *RECORD],
        configuration=["2", "f" * 16, "", "10000", "n2"],
    )
    outcome = decode(raw, [call(ObserveLease())])
    assert isinstance(outcome, HeartbeatReply)
    assert outcome.configuration == QuorumCompatibilityKey(2, "f" * 16, 10_000)
    assert outcome.configured_by == "n2"
    assert outcome.results[0].verdict is LeaseVerdict.OBSERVED
    assert outcome.results[0].record == LeaseRecord(
        "run:repl", LeaseRecordVersion(4, "x1"), LeaseState.HELD, 9, HOLDER, 10_000
    )


def test_registration_digest_depends_on_text_and_is_empty_for_removal() -> None:
    """A reader that knows the digest need not fetch the text again, and can see that a node has left."""
    assert registration_digest("a") == registration_digest("a") != registration_digest("b")
    assert registration_digest(REMOVE_REGISTRATION) == registration_digest("") == ""


def test_reply_from_ineligible_server_is_decoded_as_refusal() -> None:
    """The reply has no record, and its reason is passed on."""
    assert decode(reply(eligibility="replica"), [call(ObserveLease())]) == RefusedRedisHeartbeatReply(
        "replica"
    )


@pytest.mark.parametrize(
    "raw",
    [
        None,
        b"OK",
        [],
        ["1", "ok"],
        reply(["observed", *RECORD], wall_ms="soon"),
        reply(["observed", *RECORD], process=""),
        reply(["observed", *RECORD[:-1]]),
        reply(["unheard-of", *RECORD]),
        reply(["observed", *RECORD[:4], "asleep", *RECORD[5:]]),
        reply(["observed", *RECORD[:6], "nobody", *RECORD[7:]]),
        reply(["observed", *RECORD], ["observed", *RECORD]),
        reply(),
        reply(["granted", *RECORD[:3], "another-nonce", *RECORD[4:]]),
    ],
)
def test_malformed_or_mismatched_reply_is_rejected(raw: object) -> None:
    """This includes a grant of another request: a grant must echo the nonce (rule R8)."""
    with pytest.raises(ValueError):  # noqa: PT011  the message depends on the invalid field
        decode(raw, [call(ObserveLease())])


def test_lease_notification_contains_whole_record() -> None:
    """Terms up to 2^53 - 1 are exact."""
    fields = ["default", *RECORD[:5], str(MAX_TERM), *RECORD[6:]]
    record = LeaseRecord("run:repl", LeaseRecordVersion(4, "x1"), LeaseState.HELD, MAX_TERM, HOLDER, 10_000)
    assert decode_notice(fields) == PublishedLeaseRecord("default", record)


@pytest.mark.parametrize("values", [None, {}, [], ["default"], ["default", *RECORD, "more"], ["d", 1, 2]])
def test_malformed_lease_notification_is_rejected(values: object) -> None:
    """Anybody may publish on a channel."""
    with pytest.raises(ValueError):  # noqa: PT011  the message depends on the invalid field
        decode_notice(values)


@pytest.mark.parametrize("successors", [{}, {"default": "b"}, {"default": "b", "reports": "c"}])
def test_handover_announcement_survives_encoding(successors: dict[str, str]) -> None:
    """It contains the node and its successor in each election."""
    announcement = HandoverAnnouncement("a", successors)
    assert decode_announcement(encode_announcement(announcement)) == announcement


@pytest.mark.parametrize(
    "values", [None, {}, [], [1], ["a", "default"], ["a", "default", 1], ["a b"], ["a", "default", "\x1b[2J"]]
)
def test_malformed_handover_announcement_is_rejected(values: object) -> None:
    """This covers an election without a successor, and invalid node or election names."""
    with pytest.raises(ValueError):  # noqa: PT011  the message depends on the invalid field
        decode_announcement(values)


def test_configuration_has_a_previous_list_and_lease_only_during_a_change() -> None:
    """The script compares the encoded form with the stored one."""
    _, arguments = encode(KEYSPACE, QuorumCompatibilityKey(1, "f" * 16, 10_000), [], "")
    assert arguments[2:6] == ["1", "f" * 16, "", "10000"]
    outcome = decode(reply(configuration=["2", "f" * 16, "e" * 16 + ":5000", "10000", "n2"]), [])
    assert outcome.configuration == OWN_CONFIGURATION


def test_released_record_names_its_successor() -> None:
    """That node claims without a delay."""
    notice = decode_notice(["default", *RECORD[:4], "released", *RECORD[5:8], "n2"])
    assert (notice.record.state, notice.record.successor) == (LeaseState.RELEASED, "n2")
