"""Unusable TLS files are reported by name and with the reason, before an agent starts."""

import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from leader.config.certificates import TlsFileError, client_context
from leader.config.load import from_document
from leader.errors import ConfigurationError
from tests.support.certificates import Authority, encrypted, self_signed_certificate

pytestmark = pytest.mark.needs("openssl")
Files = dict[str, Path]


@pytest.fixture(scope="module")
def valid_files(tmp_path_factory: pytest.TempPathFactory) -> Files:
    """Return a CA certificate, and a certificate that it signed with its key."""
    authority = Authority(tmp_path_factory.mktemp("tls"))
    cert, key = authority.issue("client")
    return {"ca_file": authority.ca_file, "cert_file": cert, "key_file": key}


def problems(files: Files, instance: str = "rediss://10.0.0.1") -> str:
    """Return the errors of a configuration with these files, or an empty string."""
    quorum = {"instances": [instance], "tls": {key: str(path) for key, path in files.items()}}
    try:
        from_document({"cluster": "c", "quorum": quorum}, "leader.toml", node="a")
    except ConfigurationError as refusal:
        return str(refusal)
    return ""


def modified_copy(path: Path, change: Callable[[bytes], bytes]) -> Path:
    """Write a copy of the file with modified content, and return its path."""
    content = change(path.read_bytes())
    copy = path.with_name(f"{len(content)}-{path.name}")
    copy.write_bytes(content)
    return copy


def as_der(path: Path, command: str) -> Path:
    """Convert a PEM file to DER."""
    der = path.with_suffix(".der")
    subprocess.run(["openssl", command, "-in", path, "-outform", "der", "-out", der], check=True)
    return der


def test_tls_files_with_bom_crlf_or_leading_text_are_accepted(valid_files: Files) -> None:
    """Editors and tools save files this way."""
    assert problems(valid_files) == ""
    for change in (
        lambda text: b"\xef\xbb\xbf" + text,
        lambda text: text.replace(b"\n", b"\r\n"),
        lambda text: b"Subject: redis\n" + text,
    ):
        assert problems({key: modified_copy(path, change) for key, path in valid_files.items()}) == ""


def test_invalid_tls_file_is_reported_with_name_and_reason(valid_files: Files) -> None:
    """The file is empty, DER-encoded, swapped, damaged or encrypted."""
    ca, cert, key = valid_files.values()
    empty = modified_copy(ca, lambda _: b"")
    cases = [
        ({"ca_file": empty}, f'ca_file = "{empty}": holds no certificate in PEM: it is empty'),
        ({"ca_file": key}, f'ca_file = "{key}": holds no certificate in PEM, but a key'),
        ({"ca_file": as_der(ca, "x509")}, "`openssl x509 -inform der -in "),
        ({"key_file": as_der(key, "pkey")}, "`openssl pkey -inform der -in "),
        (
            {"cert_file": key, "key_file": cert},
            f'cert_file = "{key}": holds no certificate in PEM, but a key',
        ),
        ({"key_file": cert}, f'key_file = "{cert}": holds no key in PEM, but a certificate'),
        (
            {"ca_file": modified_copy(ca, lambda text: text.replace(b"M", b"", 1))},
            "is refused by OpenSSL: it is damaged",
        ),
        ({"cert_file": modified_copy(cert, lambda text: text.replace(b"M", b"", 1))}, "tls.cert_file = "),
        ({"key_file": modified_copy(key, lambda text: text.replace(b"M", b"", 1))}, "tls.key_file = "),
        ({"key_file": encrypted(key)}, "has a passphrase"),
    ]
    for files, told in cases:
        said = problems(valid_files | files)
        assert told in said
        assert said.count("\n") == 0


def test_pinned_file_must_hold_exactly_one_server_certificate(valid_files: Files) -> None:
    """A CA certificate would admit every certificate that it signed, and several are not a pin."""
    folder = valid_files["ca_file"].parent
    pinned = self_signed_certificate(folder, "pinned")
    assert problems({"pinned_file": pinned}) == ""
    two = modified_copy(pinned, lambda text: text + self_signed_certificate(folder, "second").read_bytes())
    for file in (valid_files["ca_file"], self_signed_certificate(folder, "signs", authority="TRUE"), two):
        assert "of a server alone" in problems({"pinned_file": file})
    assert "must have no ca_file beside it" in problems(
        {"pinned_file": pinned, "ca_file": valid_files["ca_file"]}
    )


def test_key_not_matching_certificate_is_rejected(valid_files: Files) -> None:
    """This happens when a renewal replaces only one of the two files."""
    _, other = Authority(valid_files["ca_file"].parent, "another").issue("other")
    said = problems(valid_files | {"key_file": other})
    assert f'key_file = "{other}": holds a key that does not match {valid_files["cert_file"]}' in said
    with pytest.raises(TlsFileError) as refusal:
        client_context("", str(valid_files["cert_file"]), str(other))
    assert refusal.value.is_temporary


def test_tls_files_are_not_validated_without_tls_instances(valid_files: Files) -> None:
    """They have no effect, and a note says so."""
    assert problems({"ca_file": valid_files["key_file"]}, "redis://10.0.0.1") == ""


@pytest.mark.parametrize("key", ["ca_file", "cert_file", "key_file"])
@pytest.mark.parametrize(("content", "is_temporary"), [(None, True), ("\n", True), ("nonsense", False)])
def test_only_a_missing_or_empty_tls_file_is_temporary(valid_files, tmp_path, key, content, is_temporary):
    """Beside an invalid setting it is not, since no wait would let the agent start."""
    if content is not None:
        (tmp_path / "late.pem").write_text(content)
    tls = {name: str(path) for name, path in (valid_files | {key: tmp_path / "late.pem"}).items()}
    for cluster, expected in (("valid", is_temporary), ("not valid", False)):
        with pytest.raises(ConfigurationError) as refusal:
            from_document(
                {"cluster": cluster, "quorum": {"instances": ["rediss://10.0.0.1"], "tls": tls}},
                "file",
                node="a",
            )
        assert (refusal.value.is_temporary, refusal.value.exit_code) == (expected, 78)
