"""A real agent has loaded all the modules that it needs when it starts."""

import re

from tests.integration.long_leases import unstarted_cluster
from tests.support.job_api import run_job
from tests.support.polling import until


def test_agent_loads_no_module_of_a_partly_imported_library_after_its_start() -> None:
    """After an upgrade, it would find the files of another version. See `defer_unused_imports`."""
    with unstarted_cluster("a", transport="tcp") as cluster:
        node = cluster.nodes["a"]
        node.environment["PYTHONPROFILEIMPORTTIME"] = "1"
        node.start()
        until(node.leads, "a leads")
        assert run_job(node, "backup") == "yours"
        assert node.get("/metrics") == 200
        cluster.quorum.kill(0)
        node.wait_for_log("refuses connections")
        assert node.stop() == 0
        before, _, after = node.log().partition("agent starts")

    library_import = re.compile(r"^import time:.* ((?:redis|prometheus_client)\S*)$", re.MULTILINE)
    assert "redis.asyncio.connection" in library_import.findall(before)
    assert library_import.findall(after) == []
