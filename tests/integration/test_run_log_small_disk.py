"""The run log on a real file system of the size of a container's /dev/shm."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.needs("root", "unshare")

WRITE_MORE_THAN_THE_DISK = """
import asyncio, os, shutil, sys
from pathlib import Path
from leader.jobs.run_log import output_table as table
from leader.jobs.run_log.database import LogDatabase

def add_run(db, number):
    key = table.OutputKey("job:default", str(number))
    table.add_runs(db, [table.OutputClaim(key, "app", number)])
    assert table.add_chunk(db, key, "app", table.OutputChunk(1, 0, os.urandom(50_000), "run"), number)
    assert table.read(db, key, 1, 0, 10).data

async def main(directory):
    files = [LogDatabase(directory / name, table.SCHEMA) for name in ("one.db", "two.db")]
    for number in range(1, 800):
        for file in files:
            await file.call(lambda db: add_run(db, number), needs_space=True)
    usage = shutil.disk_usage(directory)
    print(usage.used / usage.total)

asyncio.run(main(Path(sys.argv[1])))
"""


@pytest.mark.parametrize("size", ["16m", "64m"])
def test_logs_trim_themselves_and_leave_half_of_a_small_disk_free(tmp_path, size):
    """Two files get 80 MB between them, and no write is refused."""
    script = f'mount -t tmpfs -o size={size} tmpfs "$1" && exec "$2" -c "$3" "$1"'
    arguments = [tmp_path, sys.executable, WRITE_MORE_THAN_THE_DISK]
    used = subprocess.check_output(["unshare", "--mount", "sh", "-c", script, "sh", *arguments])
    assert 0.25 < float(used) < 0.5
