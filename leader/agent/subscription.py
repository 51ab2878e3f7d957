"""The agent's subscription to one Redis server: one connection for the channels of all features."""

import json
from collections.abc import Callable

from leader.election.rules.calls import HandoverAnnouncement, PublishedLeaseRecord
from leader.election.wire import decode_announcement, decode_notice
from leader.jobs.claims.wire import decode_run
from leader.jobs.cron_failover.waiting_calls import CallAnnouncement
from leader.jobs.cron_failover.wire import decode_calls
from leader.model.runs import RunRecord
from leader.redis_client.client import RedisServerClient
from leader.redis_client.pubsub import MessageHandler


async def subscribe_to_cluster(  # noqa: PLR0913 - one callback for each channel
    instance: RedisServerClient,
    on_lease_record: Callable[[PublishedLeaseRecord], None],
    on_run: Callable[[RunRecord], None] = lambda _run: None,
    on_announcement: Callable[[HandoverAnnouncement], None] = lambda _announcement: None,
    on_shared_record: MessageHandler = lambda _message: None,
    *,
    on_calls: Callable[[CallAnnouncement], None] = lambda _announcement: None,
    on_peer_message: MessageHandler = lambda _message: None,
    on_namesake_message: MessageHandler = lambda _message: None,
    on_subscribed: Callable[[], None] = lambda: None,
) -> None:
    """Decode the cluster's Pub/Sub messages and pass them to the callbacks, until cancelled.

    After each connect, `on_shared_record` is called with "" to signal that messages may have been missed.
    """
    keyspace = instance.keyspace
    handlers: dict[str, MessageHandler] = {
        keyspace.channel: lambda text: on_lease_record(decode_notice(json.loads(text))),
        keyspace.jobs_channel: lambda text: on_run(decode_run(json.loads(text))),
        keyspace.successors_channel: lambda text: on_announcement(decode_announcement(json.loads(text))),
        keyspace.shared_record_channel: on_shared_record,
        keyspace.calls_channel: lambda text: on_calls(decode_calls(text)),
        keyspace.node_channel(keyspace.node): on_peer_message,
        keyspace.namesake_channel: on_namesake_message,
    }

    def on_connect() -> None:
        on_shared_record("")
        on_subscribed()

    await instance.subscribe(handlers, on_subscribed=on_connect)
