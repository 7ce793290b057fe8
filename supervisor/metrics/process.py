"""The process that serves `/metrics` and the console. Nothing depends on it, so it may exit at any time."""

import gc
import json
import logging
import signal
import sys
from collections.abc import Iterator
from contextlib import AsyncExitStack, aclosing, contextmanager
from http import HTTPStatus
from pathlib import Path

import attrs
import trio

from pycluster.runtime import clock
from pycluster.runtime.lifecycle.loaded_code import load_optional_libraries, resolve_lazy_imports
from pycluster.runtime.lifecycle.process_title import set_process_title
from pycluster.runtime.limited_log import LimitedLog
from pycluster.runtime.reporting import logs
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.runtime.sockets.trio_listeners import listen_at
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.diagnostics.checks.host_checks import check_addresses
from pycluster.supervisor.diagnostics.checks.runner import CHECK_ERRORS
from pycluster.supervisor.diagnostics.findings_cache import FindingsCache
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.metrics.basic_auth import AuthResult, BasicAuth
from pycluster.supervisor.metrics.certificate import certificate_seconds_left
from pycluster.supervisor.metrics.cluster_samples import (
    FailoverCounters,
    add_cluster_metrics,
    add_finding_metrics,
    add_host_metrics,
    instance_label,
)
from pycluster.supervisor.metrics.console.monitor import ClusterMonitor
from pycluster.supervisor.metrics.console.site import ConsoleSite
from pycluster.supervisor.metrics.exposition import CONTENT_TYPE, MetricsPage
from pycluster.supervisor.metrics.follower_samples import add_follower_metrics, collect_databases
from pycluster.supervisor.metrics.host_header import is_allowed_host_header, own_hostnames
from pycluster.supervisor.metrics.http_server import Request, Response
from pycluster.supervisor.metrics.listener import HttpListener
from pycluster.supervisor.metrics.node_samples import add_node_metrics
from pycluster.supervisor.metrics.proxy_samples import add_proxy_metrics
from pycluster.supervisor.metrics.reachability import ReachabilityMonitor
from pycluster.supervisor.metrics.readiness import Readiness
from pycluster.supervisor.monitoring.collector import Collector
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.queries import METRICS_QUERY

log = logging.getLogger(__name__)

NODE_TIMEOUT_S = 2.0
"""Timeout for querying a node. Prometheus's default scrape timeout is ten seconds."""
GARBAGE_INTERVAL_S = 15.0
"""The time between full garbage collections."""
CACHE_TTL_MS = 100
"""The rendered page is cached for this long."""
UP = ("redis_up", "Whether the node is responding")
UNKNOWN_HOST_TEXT = (
    b"unknown Host header: use an IP address, the machine's name or localhost, set a password "
    b"(--requirepass), or pass --protected-mode no\n"
)


@attrs.frozen(kw_only=True)
class MetricsSpec:
    """Startup parameters of the metrics process. It reads the cluster config from `directory`.

    A port of 0 disables that endpoint.
    """

    directory: Path
    bind: str
    port: int
    console_bind: str
    console_port: int
    log_format: logs.LogFormat
    log_file: Path


def main(spec_json: str) -> None:
    """Serve a `MetricsSpec` in JSON until SIGTERM. If serving fails, log one line and exit with status 1."""
    fields = json.loads(spec_json)
    spec = MetricsSpec(**fields | {name: Path(fields[name]) for name in ("directory", "log_file")})
    resolve_lazy_imports()
    ports = {"metrics": spec.port, "console": spec.console_port}
    set_process_title(
        ", ".join(f"{role} {port}" for role, port in ports.items() if port), short_name="metrics"
    )
    logs.setup("metrics", log_format=spec.log_format, file=spec.log_file, output=logs.STDOUT_STDERR_FDS)
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        trio.run(_serve, spec)
    except (SupervisorError, OSError) as exc:
        log.critical("cannot serve metrics: %s", exc)
        sys.exit(1)


async def _serve(spec: MetricsSpec) -> None:
    directory = ClusterDirectory(spec.directory)
    metrics = MetricsHandler(directory)
    load_optional_libraries(has_tls="tls-cert-file" in metrics.config().settings)
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        async with aclosing(metrics), AsyncExitStack() as cleanup, trio.open_nursery() as tasks:
            tasks.start_soon(
                metrics.findings.run,
                lambda: HostState(directory, metrics.config(), is_for_remote_reader=True),
            )
            tasks.start_soon(_collect_garbage)
            if spec.port:
                tasks.start_soon(metrics.reachability.run, metrics.config)
                server = HttpListener(metrics.config, metrics.respond)
                listeners = await listen_at(spec.bind, spec.port)
                tasks.start_soon(trio.serve_listeners, server.serve, listeners)
                log.info("serving /metrics on port %d", spec.port)
            if spec.console_port:
                monitor = ClusterMonitor(directory, metrics.findings)
                cleanup.push_async_callback(monitor.aclose)
                server = HttpListener(
                    metrics.config, ConsoleSite(monitor, metrics.config, metrics.auth).respond
                )
                listeners = await listen_at(spec.console_bind, spec.console_port)
                tasks.start_soon(monitor.run)
                tasks.start_soon(trio.serve_listeners, server.serve, listeners)
                log.info("serving the console on %s port %d", spec.console_bind, spec.console_port)
            async for _signum in signals:
                tasks.cancel_scope.cancel()


async def _collect_garbage() -> None:
    """Free closed TLS connections. Each is a reference cycle whose native buffers trigger no collection."""
    # Excluding the modules' objects makes a collection cheap.
    gc.freeze()
    while True:
        await trio.sleep(GARBAGE_INTERVAL_S)
        gc.collect()


class MetricsHandler:
    """Serves `/metrics` and `/ready`."""

    def __init__(self, directory: ClusterDirectory) -> None:
        self._directory = directory
        self._collector = Collector(directory, METRICS_QUERY, timeout_s=NODE_TIMEOUT_S)
        self._failovers = FailoverCounters(directory)
        self._readiness = Readiness()
        self.reachability = ReachabilityMonitor(directory)
        self.findings = FindingsCache()
        self.auth = BasicAuth(self.config)
        self._limited_log = LimitedLog(log)
        self._scrape_lock = trio.Lock()
        self._page, self._rendered_ms = b"", -CACHE_TTL_MS

    def config(self) -> ClusterConfig:
        """Return the current cluster config. Raises `SupervisorError`."""
        return self._collector.config

    async def respond(self, request: Request) -> Response:
        """Handle one request."""
        may_be_rebound = self._may_be_rebound(request)
        if request.path == "/ready":
            return await self._respond_ready(is_local=request.peer.is_local and not may_be_rebound)
        if request.path not in ("/", "/metrics"):
            return Response(status=HTTPStatus.NOT_FOUND, body=b"not found: use /metrics or /ready\n")
        authorization = request.headers.get("authorization", "")
        peer = attrs.evolve(request.peer, is_outsider=True) if may_be_rebound else request.peer
        match result := await self.auth.authorize(authorization, peer):
            case AuthResult.PROTECTED if not request.peer.is_outsider:
                return Response(body=UNKNOWN_HOST_TEXT, status=HTTPStatus.MISDIRECTED_REQUEST)
            case AuthResult.DENIED | AuthResult.PROTECTED:
                return result.refusal()
            case AuthResult.UNKNOWN:
                return Response(body=self._outage_page(), content_type=CONTENT_TYPE)
        if request.path == "/":
            return Response(body=b"/metrics\n")
        return Response(body=await self._fresh_page(), content_type=CONTENT_TYPE)

    async def aclose(self) -> None:
        """Close the connections to the nodes."""
        await self._collector.aclose()
        await self.auth.aclose()

    def _may_be_rebound(self, request: Request) -> bool:
        """Whether a request may come from another site's page in a browser, and so counts as remote.

        Prometheus may use any name for a host, so such a request is not refused outright, as at the console.
        """
        host = request.headers.get("host")
        if host is None or request.peer.has_certificate:
            return False
        return not is_allowed_host_header(host, own_hostnames(self.config()))

    async def _respond_ready(self, *, is_local: bool) -> Response:
        """Serve `/ready`. It needs no authentication, but only local clients get the reason for a failure."""
        host = HostState(self._directory, self.config())
        problems = [*self.reachability.problems, *await self._readiness.problems(host)]
        text = "ready" if not problems else "; ".join(problems) if is_local else "not ready"
        is_degraded = bool(problems) or self._readiness.has_lost_shard
        findings = await self.findings.problems() if is_local and is_degraded else []
        if is_local and not is_degraded:
            # Probes are frequent, so a ready host checks only for a second cluster.
            findings = await trio.to_thread.run_sync(lambda: [*check_addresses(host, str, is_cut_off=False)])
        text += "".join(f"\nwarning: {escape_line(each.summary)}" for each in findings)
        return Response(
            status=HTTPStatus.SERVICE_UNAVAILABLE if problems else HTTPStatus.OK, body=f"{text}\n".encode()
        )

    def _outage_page(self) -> bytes:
        """Render only `redis_up 0`: no node can authenticate the request, but alerts must still fire."""
        config, page = self.config(), MetricsPage()
        for plan in config.active_nodes:
            page.series(instance=instance_label(config.public_host, plan.port)).gauge(*UP, 0)
        return page.encode()

    async def _fresh_page(self) -> bytes:
        """Return an up-to-date page. Concurrent requests share one scrape."""
        requested_ms = clock.monotonic_ms()
        async with self._scrape_lock:
            if self._rendered_ms + CACHE_TTL_MS <= requested_ms:
                self._page = await self._render_page()
                self._rendered_ms = clock.monotonic_ms()
            return self._page

    async def _render_page(self) -> bytes:
        sample, page = await self._collector.collect(), MetricsPage()
        certificate_left_s = certificate_seconds_left(sample.config.settings)
        for each in sample.nodes:
            instance = instance_label(each.host, each.plan.port)
            node, name = page.series(instance=instance), "redis_exporter_last_scrape"
            node.gauge(*UP, int(each.reply is not None))
            help_text = "1 if the last scrape of the node failed; the err label has the cause"
            node.with_labels(err=each.problem).gauge(f"{name}_error", help_text, int(each.reply is None))
            node.gauge(f"{name}_duration_seconds", "Duration of the last scrape of the node", each.duration_s)
            for kind, left_s in certificate_left_s.items():
                help_text = f"Time until the TLS {kind} certificate expires; 0 if expired or absent"
                node.gauge(f"redis_tls_{kind}_cert_expires_in_seconds", help_text, left_s)
            for parse_error in add_node_metrics(node, each.reply) if each.reply else ():
                self._limited_log.warning("skipped unparsable stats of %s: %s", instance, parse_error)
        with self._skipping_on_error("the proxy"):
            add_proxy_metrics(page, sample)
        cluster = page.series()
        with self._skipping_on_error("the cluster"):
            add_cluster_metrics(cluster, sample)
        host = HostState(self._directory, sample.config)
        with self._skipping_on_error("the followers"):
            add_follower_metrics(cluster, await collect_databases(host, self._collector, sample))
        if sample.bus is not None:
            with self._skipping_on_error("the hosts"):
                # Querying the bus blocks, and `host` caches the result.
                await trio.to_thread.run_sync(lambda: host.state)
                add_host_metrics(cluster, host, sample.bus.failed_nodes)
        add_finding_metrics(cluster, await self.findings.problems())
        with self._skipping_on_error("the failovers"):
            self._failovers.add_to(cluster)
        return page.encode()

    @contextmanager
    def _skipping_on_error(self, subject: str) -> Iterator[None]:
        """Log the failure of one part of the page, so that the remaining metrics and their alerts work."""
        try:
            yield
        except CHECK_ERRORS as exc:
            self._limited_log.warning("cannot report the state of %s: %s", subject, exc)


if __name__ == "__main__":
    main(sys.argv[1])
