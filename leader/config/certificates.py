"""Loading and validation of TLS files.

Connections and `leader config check` both use this module, so they find the same errors.
"""

import re
import ssl

from leader.base.files import read_limited

MAX_FILE_BYTES = 4_000_000
"""File size limit. A system trust store has about 150 certificates in 250,000 bytes."""

_CERTIFICATE = re.compile(rb"-----BEGIN (TRUSTED |X509 )?CERTIFICATE-----")
_KEY = re.compile(rb"-----BEGIN [A-Z ]*PRIVATE KEY-----")
_NO_CHECK_TIME = 0x200000
"""Source: OpenSSL, x509_vfy.h, X509_V_FLAG_NO_CHECK_TIME."""
_DER = b"\x30"
"""The first byte of every DER certificate and key. Source: X.690, SEQUENCE."""


class TlsFileError(Exception):
    """A TLS file is invalid. `key` is its setting under [quorum.tls], and `rule` describes the fault."""

    def __init__(self, key: str, path: str, rule: str, *, is_temporary: bool = False) -> None:
        super().__init__(f"{path} {rule}")
        self.key = key
        self.path = path
        self.rule = rule
        self.is_temporary = is_temporary
        """Whether the file may only be in the middle of a deploy."""


def client_context(
    ca_file: str, cert_file: str, key_file: str, pinned_file: str = "", *, verify: bool = True
) -> ssl.SSLContext:
    """Build a TLS client context that verifies certificates and host names. Empty paths are ignored.

    `ca_file` replaces the system's trust store. With `pinned_file`, only that certificate is accepted,
    regardless of its names and dates. Without `verify`, any certificate is accepted.

    Raises:
        TlsFileError: a file is unreadable or invalid.
    """
    key, trusted = ("pinned_file", pinned_file) if pinned_file else ("ca_file", ca_file)
    if trusted:
        _check_kind(key, trusted, _CERTIFICATE)
    try:
        context = ssl.create_default_context(cafile=trusted or None)
    except OSError as error:
        raise TlsFileError(key, trusted, _unreadable(error)) from error
    # The chain and host name are still verified. Python's default would also reject a CA certificate that
    # lacks an RFC 5280 extension, as many manually created ones do.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if pinned_file:
        _pin(context, pinned_file)
    if not verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    if cert_file:
        _load_pair(context, cert_file, key_file)
    return context


def _pin(context: ssl.SSLContext, path: str) -> None:
    """Configure a TLS context for certificate pinning, which ignores host names and validity dates.

    The caller must already have loaded the server certificate at `path` into the context. A CA certificate
    is rejected, because it would admit every server that the CA has signed.
    """
    if context.cert_store_stats() != {"x509": 1, "x509_ca": 0, "crl": 0}:
        rule = "must hold the certificate of a server alone, made with basicConstraints=CA:FALSE"
        raise TlsFileError("pinned_file", path, rule)
    context.check_hostname = False
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN | _NO_CHECK_TIME


def _load_pair(context: ssl.SSLContext, cert_file: str, key_file: str) -> None:
    """Load the client certificate and its key, which may be in the same file."""
    key_source = ("key_file", key_file) if key_file else ("cert_file", cert_file)
    _check_kind("cert_file", cert_file, _CERTIFICATE)
    _check_kind(*key_source, _KEY)

    def refuse_passphrase() -> str:
        """Reject an encrypted private key, so that OpenSSL does not block on a passphrase prompt."""
        raise TlsFileError(
            *key_source,
            "has a passphrase, which an agent cannot enter; store the key without one, "
            "readable only by the agent's user",
        )

    try:
        context.load_cert_chain(cert_file, key_file or None, refuse_passphrase)
    except ssl.SSLError as error:
        if error.reason == "KEY_VALUES_MISMATCH":
            rule = f"holds a key that does not match {cert_file}"
            raise TlsFileError(*key_source, rule, is_temporary=True) from error  # a renewal writes two files
        try:
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cert_file)
        except ssl.SSLError:
            key_source = "cert_file", cert_file
        raise TlsFileError(*key_source, _unreadable(error)) from error
    except OSError as error:
        raise TlsFileError("cert_file", cert_file, _unreadable(error)) from error


def _check_kind(key: str, path: str, wanted: re.Pattern[bytes]) -> None:
    """Raise `TlsFileError` unless the file has a PEM block (certificate or key) that matches `wanted`.

    `key` is the name of the configuration setting, for the error message.
    """
    try:
        content = read_limited(path, MAX_FILE_BYTES)
    except OSError as error:
        raise TlsFileError(key, path, _unreadable(error)) from error
    if wanted.search(content):
        return
    expected, other, command = (
        ("certificate", "key", "x509") if wanted is _CERTIFICATE else ("key", "certificate", "pkey")
    )
    if not content.strip():
        found = ": it is empty"
    elif (_KEY if wanted is _CERTIFICATE else _CERTIFICATE).search(content):
        found = f", but a {other}"
    elif content.startswith(_DER):
        found = f": if it is DER, `openssl {command} -inform der -in {path}` turns it into PEM"
    else:
        found = ""
    raise TlsFileError(key, path, f"holds no {expected} in PEM{found}", is_temporary=not content.strip())


def _unreadable(error: OSError) -> str:
    if isinstance(error, ssl.SSLError):
        return f"is refused by OpenSSL: {error.reason or 'it is damaged'}"
    return f"cannot be read ({error.strerror})"
