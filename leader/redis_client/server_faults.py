"""A Redis server's fault in an operator's terms: with the node on which it runs, and with its unit."""

from leader.model.server_hosts import ServerFault, ServerHosts
from leader.redis_client.error_replies import RedisFailureKind
from leader.redis_client.failures import RedisFailure

SILENT_KINDS = RedisFailureKind.UNREACHABLE, RedisFailureKind.TIMEOUT


def describe_server_fault(server: str, failure: RedisFailure, hosts: ServerHosts) -> ServerFault:
    """Word the failure of the named server for the verdict, the alerts and the doctor."""
    fault = hosts.title(server) + failure.predicate if failure.predicate else failure.fault
    if failure.kind is RedisFailureKind.REFUSED:
        return ServerFault(fault, advice=hosts.start_advice(server) or failure.advice, is_stopped=True)
    if failure.kind in SILENT_KINDS:
        return ServerFault(fault, advice=hosts.silence_advice(server) or failure.advice, is_silent=True)
    return ServerFault(fault, advice=failure.advice)
