"""The quorum password: its sources, its file permissions, and its absence from error messages."""

import os
from pathlib import Path

import pytest

from leader.config.address import parse_address
from leader.config.load import from_document
from leader.config.model import Config
from leader.errors import ConfigurationError
from tests.support.certificates import Authority

SECRET = "topsecret"
URLS = ["redis://10.0.0.1", "redis://10.0.0.2", "redis://10.0.0.3"]


def read(environ: dict[str, str] | None = None, **quorum: object) -> Config:
    """Load a configuration with these [quorum] keys."""
    document = {"cluster": "prod", "quorum": {"instances": URLS, **quorum}}
    return from_document(document, "leader.toml", environ, node="a")


def load_errors(environ: dict[str, str] | None = None, **quorum: object) -> str:
    """Return the errors of a configuration with these [quorum] keys."""
    with pytest.raises(ConfigurationError) as error:
        read(environ, **quorum)
    return str(error.value)


def passwords(config: Config) -> set[str]:
    """Return the passwords that are sent to the instances."""
    return {instance.password for instance in config.quorum.instances}


def write_password(path: Path, password: str = SECRET, mode: int = 0o600) -> str:
    """Write a password file and return its path."""
    path.write_text(f"{password}\n")
    path.chmod(mode)
    return str(path)


def test_systemd_credential_is_default_password_source(tmp_path: Path) -> None:
    """The file or a variable overrides it, and its origin is recorded."""
    handed_over = write_password(tmp_path / "leader.password", "handed over", 0o444)
    environ = {"CREDENTIALS_DIRECTORY": str(tmp_path)}
    config = read(environ)
    assert passwords(config) == {"handed over"}
    assert config.quorum.password_file == handed_over
    assert config.origins["quorum.password_file"] == "CREDENTIALS_DIRECTORY"
    assert config.warnings == ()
    other = write_password(tmp_path / "other", "other")
    assert passwords(read(environ, password_file=other)) == {"other"}
    assert passwords(read(environ | {"LEADER_PASSWORD_FILE": other})) == {"other"}
    (tmp_path / "leader.password").unlink()
    assert passwords(read(environ)) == {""}


def test_inaccessible_credentials_directory_is_ignored() -> None:
    """The variable may be inherited from another user's service."""
    assert passwords(read({"CREDENTIALS_DIRECTORY": "/" + "x" * 300})) == {""}


def test_empty_systemd_credential_is_rejected(tmp_path: Path) -> None:
    """The error names the variable that points to it."""
    write_password(tmp_path / "leader.password", "")
    message = load_errors({"CREDENTIALS_DIRECTORY": str(tmp_path)})
    assert message.startswith("environment: CREDENTIALS_DIRECTORY = ")
    assert "must hold a password, and is empty" in message


@pytest.mark.parametrize(
    ("mode", "owner", "advice"),
    [
        (0o600, (0, 0), ""),
        (0o400, (0, 0), ""),
        (0o604, (0, 0), "chmod o-r"),
        (0o644, (0, 0), "chmod o-r"),
        (0o640, (0, 0), "chmod g-r"),
        (0o640, (0, 1234), ""),
        (0o640, (4321, 1234), "chmod g-r"),
        (0o644, (0, 1234), "chmod o-r"),
    ],
)
@pytest.mark.needs("root", "openssl")
def test_password_or_key_readable_by_others_gives_warning(
    tmp_path: Path, mode: int, owner: tuple[int, int], advice: str
) -> None:
    """One exception: a file owned by root may be readable by one group, the agent's."""
    file = write_password(tmp_path / "secret", mode=mode)
    cert, key = Authority(tmp_path).issue("client")
    key.chmod(mode)
    for secret in (file, key):
        os.chown(secret, *owner)
    tls = {"cert_file": str(cert), "key_file": str(key)}
    for config in (read(password_file=file), read(tls=tls, instances=["rediss://10.0.0.1"])):
        assert [advice in warning for warning in config.warnings] == ([True] if advice else [])


def test_bom_and_line_ending_are_stripped_from_password(tmp_path: Path) -> None:
    """Windows editors and shells add them."""
    file = tmp_path / "password"
    file.write_bytes(b"\xef\xbb\xbftopsecret\r\n")
    file.chmod(0o600)
    config = read(password_file=str(file))
    assert passwords(config) == {SECRET}
    assert config.notes == ()


@pytest.mark.parametrize(
    ("saved", "message"),
    [
        (f"{SECRET} \n", "has a space before or after the password"),
        (f"{SECRET}\u00a0", "has a space before or after the password"),
        (f"{SECRET}\u200b", "has an invisible character"),
        (f"{SECRET}\n# of the test servers\n", "has more than one line"),
        (f'"{SECRET}"\n', "has quotation marks around the password"),
        (f"REDIS_PASSWORD={SECRET}\n", "has a variable's name before the password"),
    ],
)
def test_suspicious_password_gives_note_without_revealing_it(
    tmp_path: Path, saved: str, message: str
) -> None:
    """It may be intentional, so the password is used unchanged."""
    config = read(password_file=write_password(tmp_path / "password", saved.rstrip("\n")))
    assert passwords(config) == {saved.rstrip("\n")}
    (note,) = config.notes
    assert f"{tmp_path}/password {message}" in note
    assert "whole text" in note
    assert SECRET not in note


def test_url_user_without_password_gives_missing_colon_note() -> None:
    """Redis treats such a URL as a user without a password."""
    config = read(instances=[f"redis://{SECRET}@10.0.0.1", *URLS[1:]])
    assert "redis://:PASSWORD@HOST" in config.notes[0]
    assert SECRET not in config.notes[0]


def test_fifo_or_directory_as_password_file_is_rejected(tmp_path: Path) -> None:
    """A FIFO would block the agent at each reload until something writes to it."""
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    for path in (pipe, tmp_path):
        assert "must be a file" in load_errors(password_file=str(path))


@pytest.mark.parametrize(
    "quorum",
    [
        {"password_file": SECRET},
        {"password_file": [SECRET]},
        {"password": SECRET},
        {"pasword": SECRET},
        {"passwd": 12345},
        {"auth": SECRET},
        {"instance": f"redis://:{SECRET}@10.0.0.1"},
        {"instances": f"redis://:{SECRET}@10.0.0.1"},
        {"instances": [[f"redis://:{SECRET}@10.0.0.1"]]},
        {"instances": [{"url": f"redis://:{SECRET}@10.0.0.1"}]},
        {"instances": [f"redis://default:{SECRET}"]},
        {"instances": [f"redis://default:{SECRET}/0"]},
        {"instances": [f"redis://10.0.0.1:6379?password={SECRET}"]},
        {"instances": [f"redis://10.0.0.1:6379#{SECRET}"]},
        {"instances": [f"redis://:{SECRET}#@10.0.0.1"]},
        {"instances": [f"redis://:{SECRET}/x@10.0.0.1"]},
        {"instances": {"a": "redis://10.0.0.1", "password": SECRET}},
        {"tls": f"{SECRET}@"},
    ],
)
def test_misplaced_password_is_not_quoted_in_errors(quorum: dict[str, object]) -> None:
    """The error names the key instead, so that the mistake can be found."""
    message = load_errors(None, **quorum)
    assert SECRET not in message
    assert "12345" not in message
    assert "leader.toml: quorum." in message


@pytest.mark.parametrize(
    "environ",
    [
        {"LEADER_PASSWORD_FILE": SECRET},
        {"LEADER_QUORUM": f"redis://default:{SECRET}"},
        {"LEADER_QUORUM": f"rdis://:{SECRET}@10.0.0.1"},
    ],
)
def test_password_in_environment_is_not_quoted_in_errors(environ: dict[str, str]) -> None:
    """The variable holds an invalid path or URL."""
    message = load_errors(environ)
    assert SECRET not in message
    assert f"environment: {next(iter(environ))}" in message


def test_url_in_place_of_quorum_table_is_not_quoted() -> None:
    """The URL may contain a password."""
    with pytest.raises(ConfigurationError) as error:
        from_document({"cluster": "prod", "quorum": f"redis://:{SECRET}@h"}, "leader.toml", node="a")
    assert SECRET not in str(error.value)


def test_repr_and_str_of_config_omit_password(tmp_path: Path) -> None:
    """This also holds for an instance and an address."""
    urls = [f"redis://:{SECRET}@10.0.0.1", *URLS[1:]]
    config = read(instances=urls, password_file=write_password(tmp_path / "password", f"{SECRET}2"))
    assert passwords(config) == {SECRET, f"{SECRET}2"}
    assert SECRET not in repr(config)
    assert SECRET not in str(config)
    assert SECRET not in repr(parse_address(urls[0]))
