"""A Redis server's fault in an operator's terms: with the node on which it runs, and with its unit."""

from leader.model.server_hosts import ServerFault, ServerHosts
from leader.redis_client.error_replies import RedisFailureKind
from leader.redis_client.failures import RedisFailure

SILENT_KINDS = RedisFailureKind.UNREACHABLE, RedisFailureKind.TIMEOUT


def describe_server_fault(server: str, failure: RedisFailure, hosts: ServerHosts) -> ServerFault:
    """Word the failure of the named server for the verdict, the alerts and the doctor."""
    fault = hosts.title(server) + failure.predicate if failure.predicate else failure.fault
    is_stopped, is_silent = failure.kind is RedisFailureKind.REFUSED, failure.kind in SILENT_KINDS
    advice = hosts.start_advice(server) if is_stopped else hosts.silence_advice(server) if is_silent else ""
    return ServerFault(
        fault, advice=advice or failure.advice, kind=failure.kind, is_stopped=is_stopped, is_silent=is_silent
    )
