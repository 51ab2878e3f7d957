"""Setting and ending mutes."""

from types import SimpleNamespace

import pytest

from leader.alerts.mute_service import MAX_OWNER_MUTES, MuteService
from leader.base.durations import HOUR_MS
from leader.base.event_bus import AgentEventBus
from leader.errors import Refused
from leader.http_server.peers import PeerCredentials
from leader.model.mutes import MAX_MUTED_JOBS
from tests.support.fake_job_history import InMemoryRecords

ROOT = PeerCredentials(pid=7, uid=0, gid=0, groups=frozenset())


class ConfirmingRecords(InMemoryRecords):
    """Shared records whose servers confirm every change."""

    async def sync_before_change(self):
        pass

    async def commit_change(self):
        return ""


@pytest.fixture
def service():
    """Return a service whose changes are confirmed at once."""
    owners = SimpleNamespace(is_administrator=lambda peer: peer is ROOT, check_job_name_owner=lambda *_: None)
    return MuteService(ConfirmingRecords(), AgentEventBus("a"), owners)


@pytest.mark.parametrize(
    ("job", "remaining"), [("backup", ["", "sync"]), ("", []), ("other", ["", "backup", "sync"])]
)
async def test_unmute_ends_the_mute_of_one_job_or_all_mutes(service, job, remaining):
    """The empty name is that of the cluster."""
    for muted in ("", "backup", "sync"):
        await service.mute(muted, HOUR_MS, "upgrade", ROOT)
    result = await service.unmute(job, ROOT)
    assert [mute.job for mute in result.mutes] == remaining
    assert result.changed == (job != "other")


async def test_max_of_muted_jobs_refuses_only_a_further_job(service):
    """A muted job can be extended, and the cluster can be muted."""
    for job in (*(f"job-{number}" for number in range(MAX_MUTED_JOBS)), "job-0", ""):
        await service.mute(job, HOUR_MS, "", ROOT)
    with pytest.raises(Refused, match="at most"):
        await service.mute("further", HOUR_MS, "", ROOT)


async def test_owners_leave_room_for_an_administrators_mutes(service):
    """An owner can have any number of jobs."""
    owner = PeerCredentials(pid=8, uid=1000, gid=1000, groups=frozenset())
    for number in range(MAX_OWNER_MUTES):
        await service.mute(f"job-{number}", HOUR_MS, "", owner)
    with pytest.raises(Refused, match="muted already"):
        await service.mute("further", HOUR_MS, "", owner)
    assert (await service.mute("further", HOUR_MS, "", ROOT)).changed
