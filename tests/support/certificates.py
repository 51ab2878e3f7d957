"""A test certificate authority, built with the openssl command."""

import subprocess
from pathlib import Path

NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
VALID_NAMES = "DNS:localhost,IP:127.0.0.1"
PASSPHRASE = "pass:phrase"


class Authority:
    """A certificate authority in a directory."""

    def __init__(self, directory: Path, name: str = "ca") -> None:
        self.directory = directory
        self.ca_file = directory / f"{name}.pem"
        self._key = directory / f"{name}.key"
        usage = "-addext keyUsage=keyCertSign"  # required by strict verification, Python's default
        openssl(
            f"req -x509 {NEW_KEY} {usage} -days 2 -keyout {self._key} -out {self.ca_file} -subj /CN={name}"
        )

    def issue(self, name: str, names: str = VALID_NAMES, days: int = 2) -> tuple[Path, Path]:
        """Return a new certificate for `names` and its key. Negative `days` gives an expired one."""
        key, request, cert, extensions = (
            self.directory / f"{name}.{kind}" for kind in ("key", "csr", "pem", "ext")
        )
        extensions.write_text(f"subjectAltName={names}\n")
        openssl(f"req {NEW_KEY} -subj /CN={name} -keyout {key} -out {request}")
        signed_by = f"-CA {self.ca_file} -CAkey {self._key} -CAcreateserial"
        openssl(f"x509 -req -in {request} {signed_by} -days {days} -extfile {extensions} -out {cert}")
        return cert, key


def self_signed_certificate(directory: Path, name: str, days: int = 2, authority: str = "FALSE") -> Path:
    """Create a self-signed certificate with its key in the same file."""
    file, key, request, extensions = (directory / f"{name}.{kind}" for kind in ("pem", "key", "csr", "ext"))
    extensions.write_text(f"basicConstraints=CA:{authority}\n")
    openssl(f"req {NEW_KEY} -subj /CN={name} -keyout {key} -out {request}")
    openssl(f"x509 -req -in {request} -signkey {key} -days {days} -extfile {extensions} -out {file}")
    file.write_text(file.read_text() + key.read_text())
    return file


def encrypted(key: Path) -> Path:
    """Return a passphrase-protected copy of the key."""
    locked = key.with_suffix(".locked")
    openssl(f"ec -in {key} -out {locked} -aes128 -passout {PASSPHRASE}")
    return locked


def openssl(arguments: str) -> None:
    """Run the openssl command."""
    subprocess.run(["openssl", *arguments.split()], check=True, capture_output=True)
