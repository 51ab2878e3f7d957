"""A Redis server's fault in an operator's terms: with the node on which it runs, and with its unit."""

from leader.model.server_hosts import ServerFault, ServerHosts
from leader.redis_client.error_replies import RedisProblemKind
from leader.redis_client.problems import RedisProblem

SILENT_KINDS = RedisProblemKind.UNREACHABLE, RedisProblemKind.TIMEOUT


def describe_server_fault(server: str, problem: RedisProblem, hosts: ServerHosts) -> ServerFault:
    """Word the problem of the named server for the verdict, the alerts and the doctor."""
    fault = hosts.title(server) + problem.predicate if problem.predicate else problem.fault
    if problem.kind is RedisProblemKind.REFUSED:
        return ServerFault(fault, advice=hosts.start_advice(server) or problem.advice, is_stopped=True)
    if problem.kind in SILENT_KINDS:
        return ServerFault(fault, advice=hosts.silence_advice(server) or problem.advice, is_silent=True)
    return ServerFault(fault, advice=problem.advice)
