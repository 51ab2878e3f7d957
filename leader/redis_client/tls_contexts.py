"""The TLS context of the connections. It is built off the event loop, and again only when its files change.

Parsing the system's certificates takes about 60 ms of CPU time, which a busy machine cannot spare for every
connection.
"""

import ssl
import threading
from functools import partial

from leader.base.files import file_version
from leader.base.scheduling import run_in_thread
from leader.config.certificates import TlsFileError, client_context
from leader.redis_client.endpoint import RedisCredentials
from leader.redis_client.failures import RedisTlsFileError

type _Paths = tuple[str, ...]
type _Key = tuple[_Paths, bool]
"""The files, and whether the server's certificate is verified."""
type _FileVersions = tuple[tuple[int, ...] | None, ...]

_contexts: dict[_Key, tuple[_FileVersions, ssl.SSLContext]] = {}
_building = threading.Lock()
"""Makes the connections to all servers share one build."""


async def get_tls_context(credentials: RedisCredentials, *, verify: bool = True) -> ssl.SSLContext:
    """Return a context for the current content of the TLS files, so that certificates can be rotated.

    Raises:
        RedisTlsFileError: a file is unreadable or invalid.
    """
    files = credentials.ca_file, credentials.cert_file, credentials.key_file, credentials.pinned_file
    paths = tuple(str(file or "") for file in files)
    # The versions are read first, so a change during the build causes another one.
    versions = _file_versions(paths)
    key = paths, verify
    return _cached(key, versions) or await run_in_thread(partial(_build, key, versions))


def _file_versions(paths: _Paths) -> _FileVersions:
    """Return a value that changes with any of these files, and with the system's certificates."""
    system = ssl.get_default_verify_paths()
    return tuple(file_version(path) for path in (*paths, system.cafile, system.capath) if path)


def _cached(key: _Key, versions: _FileVersions) -> ssl.SSLContext | None:
    cached_versions, context = _contexts.get(key, (None, None))
    return context if cached_versions == versions else None


def _build(key: _Key, versions: _FileVersions) -> ssl.SSLContext:
    paths, verify = key
    with _building:
        try:
            context = _cached(key, versions) or client_context(*paths, verify=verify)
        except TlsFileError as error:
            message = f"the TLS file {error.path} cannot be used (it {error.rule})"
            raise RedisTlsFileError(message) from error
        _contexts[key] = versions, context
        return context
