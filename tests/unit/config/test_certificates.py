"""TLS files that no connection could be made with: which one it is, and why, before any agent starts."""

import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from leader.config.load import from_document
from leader.errors import ConfigurationError
from tests.support.certificates import Authority, encrypted, self_signed_certificate

pytestmark = pytest.mark.needs("openssl")
Files = dict[str, Path]


@pytest.fixture(scope="module")
def good(tmp_path_factory: pytest.TempPathFactory) -> Files:
    """An authority, and a certificate of it with its key."""
    authority = Authority(tmp_path_factory.mktemp("tls"))
    cert, key = authority.issue("client")
    return {"ca_file": authority.ca_file, "cert_file": cert, "key_file": key}


def problems(files: Files, instance: str = "rediss://10.0.0.1") -> str:
    """What is wrong with a configuration that names these files; empty if nothing is."""
    quorum = {"instances": [instance], "tls": {key: str(path) for key, path in files.items()}}
    try:
        from_document({"cluster": "c", "quorum": quorum}, "leader.toml", node="a")
    except ConfigurationError as refusal:
        return str(refusal)
    return ""


def changed(path: Path, change: Callable[[bytes], bytes]) -> Path:
    """A copy with another content."""
    content = change(path.read_bytes())
    copy = path.with_name(f"{len(content)}-{path.name}")
    copy.write_bytes(content)
    return copy


def as_der(path: Path, command: str) -> Path:
    """The same, not as text."""
    der = path.with_suffix(".der")
    subprocess.run(["openssl", command, "-in", path, "-outform", "der", "-out", der], check=True)
    return der


def test_good_files_are_taken_as_editors_save_them(good: Files) -> None:
    """With a byte-order mark, other line ends, or words before the certificate."""
    assert problems(good) == ""
    for change in (
        lambda text: b"\xef\xbb\xbf" + text,
        lambda text: text.replace(b"\n", b"\r\n"),
        lambda text: b"Subject: redis\n" + text,
    ):
        assert problems({key: changed(path, change) for key, path in good.items()}) == ""


def test_each_file_that_holds_something_else_is_named_with_the_reason(good: Files) -> None:
    """Empty, in another format, swapped, torn, or behind a passphrase."""
    ca, cert, key = good.values()
    empty = changed(ca, lambda _: b"")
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
            {"ca_file": changed(ca, lambda text: text.replace(b"M", b"", 1))},
            "is refused by OpenSSL: it is damaged",
        ),
        ({"cert_file": changed(cert, lambda text: text.replace(b"M", b"", 1))}, "tls.cert_file = "),
        ({"key_file": changed(key, lambda text: text.replace(b"M", b"", 1))}, "tls.key_file = "),
        ({"key_file": encrypted(key)}, "has a passphrase, which an agent cannot enter"),
    ]
    for files, told in cases:
        said = problems(good | files)
        assert told in said
        assert said.count("\n") == 0


def test_only_the_certificate_of_a_server_can_be_pinned(good: Files) -> None:
    """One that signs others would let in whoever has one of those; several would be no pin."""
    folder = good["ca_file"].parent
    pinned = self_signed_certificate(folder, "pinned")
    assert problems({"pinned_file": pinned}) == ""
    two = changed(pinned, lambda text: text + self_signed_certificate(folder, "second").read_bytes())
    for file in (good["ca_file"], self_signed_certificate(folder, "signs", authority="TRUE"), two):
        assert "must hold the certificate of a server alone" in problems({"pinned_file": file})
    assert "must have no ca_file beside it" in problems({"pinned_file": pinned, "ca_file": good["ca_file"]})


def test_a_key_of_another_certificate_is_told(good: Files) -> None:
    """As after a renewal that replaced one of the two."""
    _, other = Authority(good["ca_file"].parent, "another").issue("other")
    said = problems(good | {"key_file": other})
    assert f'key_file = "{other}": holds a key that does not match {good["cert_file"]}' in said


def test_files_that_no_instance_needs_are_not_examined(good: Files) -> None:
    """They have no effect, which is told as such."""
    assert problems({"ca_file": good["key_file"]}, "redis://10.0.0.1") == ""
