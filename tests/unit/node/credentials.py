"""The credentials of an operator's request."""

from leader.http_server.peers import PeerCredentials

OPERATOR = PeerCredentials(pid=7, uid=0, gid=0, groups=frozenset({0}))
