"""A Redis URL gives the address and credentials. The password is never displayed."""

import pytest

from leader.errors import ConfigurationError
from leader.redis_client.endpoint import RedisCredentials, RedisEndpoint


def test_redis_url_provides_address_and_credentials() -> None:
    """The URL's own user and password override the quorum's."""
    endpoint = RedisEndpoint.from_url(
        "rediss://me:s%40crt@db.example:7000/2", RedisCredentials("other", "pass")
    )
    assert endpoint.tls
    assert endpoint.location == "db.example:7000"
    assert endpoint.address.db == 2
    assert (endpoint.credentials.username, endpoint.credentials.password) == ("me", "s@crt")


def test_quorum_credentials_apply_if_url_has_none() -> None:
    """One password file serves the whole list."""
    endpoint = RedisEndpoint.from_url("unix:///run/redis.sock?db=1", RedisCredentials("agent", "pass"))
    assert (endpoint.credentials.username, endpoint.credentials.password) == ("agent", "pass")
    assert endpoint.location == "/run/redis.sock"
    assert endpoint.url == "unix:///run/redis.sock?db=1"


def test_password_is_never_shown() -> None:
    """It appears neither in the URL, nor in the repr, nor in an error."""
    endpoint = RedisEndpoint.from_url("redis://me:hunter2@[::1]:6379/0", RedisCredentials())
    assert endpoint.url == "redis://[::1]:6379/0"
    assert "hunter2" not in repr(endpoint.credentials)
    with pytest.raises(ConfigurationError) as refused:
        RedisEndpoint.from_url("http://me:hunter2@host", RedisCredentials())
    assert "hunter2" not in str(refused.value)
