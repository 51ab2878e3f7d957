"""The URL option `ssl_cert_reqs=none` in a configuration."""

import pytest

from leader.config.address import parse_address
from leader.config.load import from_document
from leader.errors import ConfigurationError
from tests.support.certificates import self_signed_certificate

URL = "rediss://a.example:6379/2?ssl_cert_reqs=none"


def load_quorum(*urls, **keys):
    """Load a [quorum] with these servers."""
    return from_document({"cluster": "test", "quorum": {"instances": list(urls), **keys}}, "test").quorum


@pytest.mark.parametrize(
    "end", ["/2?ssl_cert_reqs=none", "?db=2&ssl_cert_reqs=none", "/?ssl_cert_reqs=none&db=2"]
)
def test_option_is_kept_beside_a_database_and_a_password(end):
    """Messages show it, but not the password."""
    url = f"rediss://:s3cret@a.example{end}"
    assert load_quorum(url).instances[0].url == URL


def test_option_does_not_change_the_fingerprint():
    """So the nodes can add or remove it one at a time."""
    assert load_quorum(URL).fingerprint == load_quorum("rediss://a.example/2").fingerprint


@pytest.mark.parametrize(
    ("url", "message"),
    [
        ("rediss://a?ssl_cert_reqs=CERT_NONE", "either ssl_cert_reqs=none, or ssl_cert_reqs=required"),
        ("rediss://a?ssl_cert_reqs=none&ssl_cert_reqs=required", "either ssl_cert_reqs=none"),
        ("rediss://a?ssl_cert_reqs", "either ssl_cert_reqs=none"),
        ("rediss://a?ssl_cert_reqs=none&password=x", "no options but"),
        ("redis://a?ssl_cert_reqs=none", "must begin with rediss://"),
        ("redis://a?ssl_cert_reqs=required", "must begin with rediss://"),
        ("valkey://a?ssl_cert_reqs=none", "must begin with rediss://"),
        ("unix:///a?ssl_cert_reqs=none", "must begin with rediss://"),
    ],
)
def test_other_values_and_schemes_are_refused(url, message):
    """The message names the right form."""
    with pytest.raises(ValueError, match=message):
        parse_address(url)


@pytest.mark.needs("openssl")
@pytest.mark.parametrize("key", ["ca_file", "pinned_file"])
def test_option_is_refused_beside_a_trusted_certificate(tmp_path, key):
    """That includes the previous list of a quorum change."""
    tls, message = (
        {key: str(self_signed_certificate(tmp_path, "a"))},
        f"{key}.*no URL with ssl_cert_reqs=none",
    )
    with pytest.raises(ConfigurationError, match=message):
        load_quorum(URL, tls=tls)
    with pytest.raises(ConfigurationError, match=message):
        load_quorum("rediss://b.example", tls=tls, generation=2, previous={"instances": [URL]})
