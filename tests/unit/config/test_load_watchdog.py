"""[watchdog]: which leases allow a timeout in whole seconds, and how it shortens the deadline."""

import tomllib

import pytest

from leader.config.load import from_document
from leader.config.model import Config, WatchdogConfig, WatchdogMode
from leader.config.show import render
from leader.errors import ConfigurationError


def read(section: str, lease: str = "10s") -> Config:
    """Load a configuration with this [watchdog] section."""
    text = f"""
        cluster = "test"
        [quorum]
        instances = ["redis://10.0.0.1", "redis://10.0.0.2", "redis://10.0.0.3"]
        lease = "{lease}"
        [watchdog]
        {section}
        """
    return from_document(tomllib.loads(text), "leader.toml", node="a")


def test_disabled_watchdog_reserves_no_lease_time() -> None:
    """The watchdog is off by default."""
    assert read("").watchdog == WatchdogConfig()
    assert read('mode = "off"', "1s").watchdog.reserve_ms(1_000) == 0


@pytest.mark.parametrize(
    ("lease", "timeout_s", "deadline_ms"),
    [
        ("2500ms", 2, 1750),
        ("3s", 2, 1700),
        ("4s", 3, 2600),
        ("5s", 4, 3500),
        ("10s", 8, 7000),
        ("1h", 2880, 2_520_000),
    ],
)
def test_leadership_ends_one_margin_before_watchdog_timeout(
    lease: str, timeout_s: int, deadline_ms: int
) -> None:
    """The timeout is 0.8 of the lease in whole seconds, and the margin is 0.1 of the lease."""
    config = read('mode = "required"', lease)
    assert config.watchdog.timeout_s == timeout_s
    lease_ms = config.quorum.lease_ms
    assert lease_ms * 9 // 10 - config.watchdog.reserve_ms(lease_ms) == deadline_ms
    assert config.notes == ()


def test_every_lease_of_at_least_four_seconds_supports_watchdog() -> None:
    """The leader keeps at least half of the lease."""
    for lease_ms in range(4_000, 20_001, 73):
        config = read('mode = "required"', f"{lease_ms}ms")
        deadline_ms = lease_ms * 9 // 10 - config.watchdog.reserve_ms(lease_ms)
        assert lease_ms / 2 <= deadline_ms < config.watchdog.timeout_s * 1000 <= lease_ms * 8 / 10


def test_short_lease_fails_required_watchdog_and_disables_automatic() -> None:
    """Both messages name the remedy."""
    remedy = "quorum.lease 4s or more"
    with pytest.raises(ConfigurationError, match=f'watchdog.mode = "required": .*lease of 2s.*{remedy}'):
        read('mode = "required"', "2s")
    config = read('mode = "automatic"', "2s")
    (note,) = config.notes
    assert "watchdog.mode: has no effect" in note
    assert remedy in note
    assert config.watchdog.mode is WatchdogMode.OFF


@pytest.mark.parametrize(
    ("section", "said"),
    [
        ('mode = "on"', 'watchdog.mode = "on": must be "off", "automatic" or "required"'),
        ("mode = 1", 'must be "off", "automatic" or "required"'),
        ('device = "watchdog"', "must be an absolute path"),
        (
            'mode = "required"\nsafety_margin = "4s"',
            'safety_margin = "4s": must be at most 3s with a lease of 10s',
        ),
        ('safety_margin = "10ms"', "must be from 100ms to 10m"),
        ('modus = "off"', "no such key"),
    ],
)
def test_invalid_watchdog_setting_error_states_rule(section: str, said: str) -> None:
    """The message is one sentence."""
    with pytest.raises(ConfigurationError) as raised:
        read(section)
    assert said in str(raised.value)


def test_rendered_watchdog_section_round_trips() -> None:
    """A disabled watchdog is not rendered."""
    config = read('mode = "automatic"\ndevice = "/dev/watchdog1"\nsafety_margin = "1500ms"')
    again = from_document(tomllib.loads(render(config)), "leader.toml")
    assert (
        again.watchdog == config.watchdog == WatchdogConfig(WatchdogMode.AUTOMATIC, "/dev/watchdog1", 1500, 8)
    )
    assert "[watchdog]" not in render(read(""))
