"""Notice that the port of `[api] listen` stays closed, because this machine lacks its address."""

from collections.abc import Awaitable, Callable

from leader.config.model import Config
from leader.http_server.binding import TcpListener

MAX_ABSENT_CHECKS = 5
"""The checks are a minute apart. After a boot, DHCP or a VPN may need some minutes to add the address."""


async def watch_listen_address(
    config: Config,
    listener: TcpListener,
    leads: Callable[[str], bool],
    sleep: Callable[[], Awaitable[object]],
    publish: Callable[[str], None],
) -> None:
    """Publish the listener's address while it has long been absent, and "" otherwise, until cancelled.

    An `on_gained` hook may add a floating address, which only the leader then has. So the address is not
    missed while this node follows in an election with such a hook. `leads` takes an election's name.
    """
    hooked = [name for name, election in config.elections.items() if election.on_gained]
    absent_checks = 0
    while True:
        await sleep()
        absent_checks = absent_checks + 1 if all(map(leads, hooked)) and listener.is_address_absent() else 0
        publish(listener.address if absent_checks >= MAX_ABSENT_CHECKS else "")
