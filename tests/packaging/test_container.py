"""Static checks of the compose file. `test_container_cluster.py` runs it."""

from tests.packaging.compose import NODES, SERVERS
from tests.packaging.image import compose_services


def test_compose_file_restricts_the_nodes() -> None:
    """It has five Redis servers, and three nodes that may write only to the image's volumes."""
    services = compose_services()
    assert sorted(services) == [*NODES, *SERVERS]
    for name in NODES:
        assert services[name]["read_only"] is True
        assert services[name]["cap_drop"] == ["ALL"]
        assert services[name]["restart"] == "unless-stopped"
