"""The HTTP handler of the web console."""

import base64
import hashlib
import json
import re
from collections.abc import Callable
from http import HTTPStatus
from importlib import resources

import attrs

from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.metrics.basic_auth import AuthResult, BasicAuth
from pycluster.supervisor.metrics.console.monitor import ClusterMonitor
from pycluster.supervisor.metrics.credentials import Credentials
from pycluster.supervisor.metrics.host_header import is_allowed_host_header, own_hostnames
from pycluster.supervisor.metrics.http_server import Request, Response

HTML_TYPE = "text/html; charset=utf-8"
FORM_CHALLENGE = {"WWW-Authenticate": 'Form realm="pycluster"'}
"""Status 401 needs a challenge. Browsers open no dialog for this scheme."""


class ConsoleSite:
    """Serves the console page and its data.

    Args:
        monitor: Provides the cluster's stats.
        config: Returns the current cluster config.
        auth: Checks that a user may run INFO.
    """

    def __init__(self, monitor: ClusterMonitor, config: Callable[[], ClusterConfig], auth: BasicAuth) -> None:
        self._monitor = monitor
        self._auth = auth
        self._config = config
        page = resources.files(__package__).joinpath("page.html").read_text(encoding="utf-8")
        self._page = page.encode()
        self._headers = {
            "Content-Security-Policy": content_security_policy(page),
            "Cache-Control": "no-store",
            "Cross-Origin-Resource-Policy": "same-origin",
            "Referrer-Policy": "no-referrer",
            "X-Content-Type-Options": "nosniff",
        }

    async def respond(self, request: Request) -> Response:
        """Handle one request, and add the security headers to its response."""
        response = await self._route(request)
        return attrs.evolve(response, headers={**self._headers, **response.headers})

    async def _route(self, request: Request) -> Response:
        if not is_allowed_host_header(request.headers.get("host", ""), own_hostnames(self._config())):
            # Requests with credentials are not exempt, because a user without a password accepts any.
            text = b"unknown Host header: open the console by IP address, host name or localhost\n"
            return Response(body=text, status=HTTPStatus.MISDIRECTED_REQUEST)
        if request.path not in ("/", "/data", "/usage"):
            return Response(body=b"not found: the console is at /\n", status=HTTPStatus.NOT_FOUND)
        authorization = request.headers.get("authorization", "")
        match result := await self._auth.authorize(authorization, request.peer):
            case AuthResult.DENIED | AuthResult.PROTECTED:
                return self._refusal(request, result)
            case AuthResult.UNKNOWN:
                text = b"No node of this host is responding, so your login cannot be checked.\n"
                return Response(body=text, status=HTTPStatus.SERVICE_UNAVAILABLE, headers={"Refresh": "2"})
        if request.path == "/":
            return Response(body=self._page, content_type=HTML_TYPE)
        # Always send AUTH, or a remote node might derive the user from this host's TLS certificate.
        credentials = Credentials.parse(authorization) or Credentials()
        if request.path == "/usage":
            return await self._usage_response(credentials)
        data = await self._monitor.latest_stats()
        data |= await self._monitor.query_top_lists(credentials)
        return Response(
            body=json.dumps(data, separators=(",", ":")).encode(), content_type="application/json"
        )

    def _refusal(self, request: Request, result: AuthResult) -> Response:
        """Request a login. A browser gets the page's form, because its own dialog reports no failure."""
        refusal = result.refusal()
        if request.path == "/" and "text/html" in request.headers.get("accept", ""):
            return attrs.evolve(refusal, body=self._page, content_type=HTML_TYPE, headers=FORM_CHALLENGE)
        is_from_page = "x-requested-with" in request.headers
        return attrs.evolve(refusal, headers=FORM_CHALLENGE) if is_from_page else refusal

    async def _usage_response(self, credentials: Credentials) -> Response:
        try:
            ports = await self._monitor.query_usage(credentials)
        except SupervisorError as exc:
            return Response(body=f"{exc}\n".encode(), status=HTTPStatus.SERVICE_UNAVAILABLE)
        return Response(body=json.dumps(ports).encode(), content_type="application/json")


def content_security_policy(page: str) -> str:
    """Return a Content-Security-Policy that allows only the page's own inline scripts and styles."""
    sources = {
        f"{tag}-src": " ".join(_csp_hash(text) for text in re.findall(rf"<{tag}>(.*?)</{tag}>", page, re.S))
        for tag in ("script", "style")
    }
    allowed = {"default-src": "'none'", **sources, "connect-src": "'self'", "img-src": "data:"}
    denied = dict.fromkeys(("base-uri", "form-action", "frame-ancestors"), "'none'")
    return "; ".join(f"{name} {value}" for name, value in {**allowed, **denied}.items())


def _csp_hash(text: str) -> str:
    return f"'sha256-{base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()}'"
