"""Credentials for tests that check permissions without a server."""

from leader.http_server.accounts import AccountDirectory, PeerAccount
from leader.http_server.peers import PeerCredentials


async def identified_peer(uid: int, gid: int, api_group: str) -> PeerCredentials:
    """Return a client's credentials as the handler of a POST route gets them."""
    account = PeerAccount(AccountDirectory(api_group), uid)
    for done in account.start_lookups():
        await done.wait()
    return PeerCredentials(1, uid, gid, frozenset({gid}), account)
