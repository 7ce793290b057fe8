"""Accepts HTTP connections and detects TLS. As on all ports, remote clients must use TLS if it is
required.
"""

import logging
import socket
import ssl
from collections.abc import Awaitable, Callable

import trio

from pycluster.runtime.certificates import CertificateError, TlsFiles
from pycluster.runtime.limited_log import LimitedLog
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.metrics.http_server import HttpServer, Request, Response
from pycluster.supervisor.metrics.outsiders import identify

log = logging.getLogger(__name__)

HANDSHAKE_TIMEOUT_S = 5.0
TLS_FIRST_BYTE = b"\x16"


class HttpListener:
    """Serves the connections of one port.

    Args:
        config: Returns the current cluster config.
        respond: The request handler.
    """

    def __init__(
        self, config: Callable[[], ClusterConfig], respond: Callable[[Request], Awaitable[Response]]
    ) -> None:
        self._config = config
        self._server = HttpServer(respond)
        self._tls: tuple[object, ssl.SSLContext] | None = None
        self._limited_log = LimitedLog(log)

    async def serve(self, stream: trio.SocketStream) -> None:
        """Serve one connection."""
        async with stream:
            try:
                with trio.fail_after(HANDSHAKE_TIMEOUT_S):
                    first_byte = await stream.socket.recv(1, socket.MSG_PEEK)
                    tls_stream = await self._start_tls(stream) if first_byte == TLS_FIRST_BYTE else None
                has_certificate = tls_stream is not None and bool(tls_stream.getpeercert())
                peer = identify(stream.socket, self._config().settings, has_certificate=has_certificate)
                if tls_stream is not None or peer.is_local or not self._needs_tls:
                    await self._server.serve(tls_stream or stream, peer)
            except trio.TooSlowError:
                # Browsers open connections speculatively.
                log.debug("closed an idle connection")
            except (OSError, CertificateError, SupervisorError, trio.BrokenResourceError) as exc:
                self._limited_log.warning("closed a connection: %s", str(exc) or "connection lost")

    @property
    def _needs_tls(self) -> bool:
        settings = self._config().settings
        return bool(settings.get("tls-cert-file")) and settings.get("tls-required", "yes") == "yes"

    async def _start_tls(self, stream: trio.SocketStream) -> trio.SSLStream[trio.SocketStream]:
        settings = self._config().settings
        files = TlsFiles.of(settings)
        if files is None:
            raise CertificateError("the client uses TLS, but this host has no --tls-cert-file")
        client_auth = settings.get("tls-auth-clients", "yes")
        cache_key = (files, client_auth, files.stamps)
        if self._tls is None or self._tls[0] != cache_key:
            context = files.context(server_side=True)
            context.verify_mode = {"no": ssl.CERT_NONE, "optional": ssl.CERT_OPTIONAL}.get(
                client_auth, ssl.CERT_REQUIRED
            )
            self._tls = (cache_key, context)
        tls_stream = trio.SSLStream(stream, self._tls[1], server_side=True, https_compatible=True)
        await tls_stream.do_handshake()
        return tls_stream
