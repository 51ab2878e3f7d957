"""The permissions of API clients under the agent's configuration."""

from leader.base.logs import log
from leader.config.model import Config
from leader.http_server import peers
from leader.http_server.accounts import AccountDirectory
from leader.http_server.http import HttpRequest, HttpResponse, error_response
from leader.http_server.peers import PeerCredentials


class ApiPermissions:
    """Decides which client processes may control the agent, and which may run jobs."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self.accounts = AccountDirectory(config.api.group)

    def control_denial_reason(self, peer: PeerCredentials | None) -> str:
        """Return why a client may not control the agent, or "" if it is allowed.

        Root, the agent's own user and members of the configured `[api] group` are allowed.
        """
        return peers.control_denial_reason(peer, self._config.api.group)

    def claim_denial_reason(self, peer: PeerCredentials | None) -> str:
        """Return why a client may not run jobs, or "" if it is allowed.

        Users who may control the agent are allowed, and so are those in the `[jobs] users` setting.
        """
        return peers.claim_denial_reason(peer, self._config.api.group, self._config.jobs.users)

    def job_change_denial_reason(self, peer: PeerCredentials | None) -> str:
        """Return why a client may not even change its own jobs, or "". The caller checks the ownership."""
        return self.claim_denial_reason(peer) and self.control_denial_reason(peer)

    def deny(self, request: HttpRequest, reason: str) -> HttpResponse:
        """Log an unauthorized request, and return its 403 response."""
        log_denied(request.path, reason, request.peer)
        return error_response(403, reason)


def log_denied(action: str, reason: str, peer: PeerCredentials | None) -> None:
    """Log a refused command with the client's uid and pid."""
    fields = {"uid": peer.uid if peer else "unknown", "pid": peer.pid if peer else "unknown"}
    log.warning("refused %s: %s", action, reason, extra={"fields": fields})
