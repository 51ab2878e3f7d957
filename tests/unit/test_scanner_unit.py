"""The sandbox of the crontab scanner, which parses every user's text and can read every file."""

from pathlib import Path

UNITS = Path(__file__).parents[2] / "packaging/systemd"


def values_of(unit: str, name: str) -> list[str]:
    """Return every value that a unit gives to a directive. A later one can undo an earlier one."""
    pairs = (line.partition("=") for line in (UNITS / unit).read_text().splitlines())
    return [value for key, _, value in pairs if key == name]


def test_scanner_unit_can_only_read_files() -> None:
    """It has a user of its own, one capability, no write access and no network."""
    expected = {
        "DynamicUser": ["yes"],
        "User": ["leader-scan"],
        "CapabilityBoundingSet": ["CAP_DAC_READ_SEARCH"],
        "AmbientCapabilities": ["CAP_DAC_READ_SEARCH"],
        "NoNewPrivileges": ["yes"],
        "ProtectSystem": ["strict"],
        "ProtectHome": ["read-only"],
        "ReadWritePaths": [],
        "PrivateNetwork": ["yes"],
        "RestrictAddressFamilies": ["AF_UNIX"],
    }
    assert {name: values_of("leader-scan@.service", name) for name in expected} == expected
