"""`leader job logs --delete` beside version 0.6, which cannot delete, and across its upgrade."""

from pathlib import Path

import pytest
import redis

from tests.e2e.released import install_release
from tests.e2e.test_released_records import output_of
from tests.integration.long_leases import unstarted_cluster
from tests.support.logged_jobs import finish_job, guarded_job
from tests.support.output_search import SECRET, files_with_secret, keys_with_secret
from tests.support.polling import until

pytestmark = [pytest.mark.slow, pytest.mark.needs("git", "root"), pytest.mark.timeout(300)]


def test_old_node_is_named_restores_nothing_and_erases_its_files_when_upgraded(tmp_path: Path) -> None:
    """It has run the job, and later refills an empty server on its own."""
    with unstarted_cluster("ab", 10, more="[jobs]\nkeep_output = true\nlog_output = true") as cluster:
        (old, new), urls = cluster.nodes.values(), cluster.quorum.urls
        old.program = install_release(tmp_path, "e3180216").command
        old.start()
        until(old.leads, "the old node leads")
        new.start()
        until(cluster.all_listen, "both nodes are subscribed to all servers")
        with guarded_job(old, "report", f"echo {SECRET}; exit 3") as guard:
            finish_job(guard)
        until(lambda: files_with_secret(old.state) and files_with_secret(new.state), "both nodes store it")

        result = new.run("job", "logs", "report", "--delete")
        assert (result.code, result.stderr.count("\n")) == (1, 1), result
        assert f"{old} has not confirmed" in result.stderr
        assert not files_with_secret(new.state) | keys_with_secret(*urls)
        until(lambda: output_of(old, "job", "logs", "report") == "", "the old node has the blank record")

        new.stop()
        old.stop()
        with redis.Redis.from_url(urls[0]) as server:
            server.flushall()
            old.start()
            until(lambda: server.hexists("leader:test:records", "output/report:default"), "it is restored")
        assert not keys_with_secret(*urls)

        old.stop()
        assert files_with_secret(old.state)
        old.program = new.program
        old.start()
        until(lambda: not files_with_secret(old.state), "the upgraded node erases its files")
