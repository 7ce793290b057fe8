"""The process that serves `/metrics` and the console. Nothing depends on it, so it may exit at any time."""

import logging
import signal
import sys
from functools import partial
from http import HTTPStatus
from pathlib import Path

import attrs
import trio

from pycluster.runtime import clock, logs
from pycluster.runtime.limited_log import LimitedLog
from pycluster.runtime.listening import listen_at
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.figures.gathering import Gatherer
from pycluster.supervisor.figures.node_figures import StatsQuery
from pycluster.supervisor.metrics.certificate import CertificateWatch
from pycluster.supervisor.metrics.cluster_samples import Failovers, add_cluster, instance_of
from pycluster.supervisor.metrics.host_samples import add_hosts
from pycluster.supervisor.metrics.node_samples import add_node
from pycluster.supervisor.metrics.page import CONTENT_TYPE, Page, labels_of
from pycluster.supervisor.metrics.readiness import Readiness
from pycluster.supervisor.web.door import Door, Verdict
from pycluster.supervisor.web.http_server import Request, Response
from pycluster.supervisor.web.reception import Reception

log = logging.getLogger(__name__)

NODE_TIMEOUT_S = 2.0
"""Timeout for querying a node. Prometheus's default scrape timeout is ten seconds."""
FRESH_MS = 100
"""The rendered page is cached for this long."""
UP = ("redis_up", "gauge", "Whether the node is responding")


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


def run(spec: MetricsSpec) -> None:
    """Serve until SIGTERM. If serving fails, log one line and exit with status 1."""
    logs.setup("metrics", log_format=spec.log_format, file=spec.log_file, output=logs.STD_OUTPUT_FDS)
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        trio.run(_serve, spec)
    except (SupervisorError, OSError) as exc:
        log.critical("cannot serve metrics: %s", exc)
        sys.exit(1)


async def _serve(spec: MetricsSpec) -> None:
    directory = ClusterDirectory(spec.directory)
    metrics = Metrics(directory)
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        async with trio.open_nursery() as tasks:
            if spec.port:
                reception = Reception(metrics.config, metrics.respond)
                listeners = await listen_at(spec.bind, spec.port)
                tasks.start_soon(partial(trio.serve_listeners, reception.serve, listeners))
                log.info("serving /metrics on port %d", spec.port)
            if spec.console_port:
                # Imported lazily to keep startup fast; most clusters have no console.
                from pycluster.supervisor.console.site import Site
                from pycluster.supervisor.console.watch import Watch

                watch = Watch(directory)
                reception = Reception(metrics.config, Site(watch, metrics.config, metrics.door).respond)
                listeners = await listen_at(spec.console_bind, spec.console_port)
                tasks.start_soon(watch.run)
                tasks.start_soon(partial(trio.serve_listeners, reception.serve, listeners))
                log.info("serving the console on %s port %d", spec.console_bind, spec.console_port)
            async for _signum in signals:
                tasks.cancel_scope.cancel()


class Metrics:
    """Serves `/metrics` and `/ready`."""

    def __init__(self, directory: ClusterDirectory) -> None:
        self._directory = directory
        self._gatherer = Gatherer(directory, StatsQuery.full, timeout_s=NODE_TIMEOUT_S)
        self._failovers = Failovers.of(directory)
        self._certificate = CertificateWatch()
        self._readiness = Readiness(directory)
        self.door = Door(self.config)
        self._complaints = LimitedLog(log)
        self._looking = trio.Lock()
        self._page, self._made_ms = b"", -FRESH_MS

    def config(self) -> ClusterConfig:
        """Return the current cluster config. Raises `SupervisorError`."""
        return self._gatherer.config

    async def respond(self, request: Request) -> Response:
        """Handle one request."""
        if request.path == "/ready":
            return await self._say_ready(is_local=request.is_local)
        if request.path not in ("/", "/metrics"):
            return Response(status=HTTPStatus.NOT_FOUND, body=b"not found: use /metrics or /ready\n")
        authorization = request.headers.get("authorization", "")
        match await self.door.judge(authorization, is_local=request.is_local):
            case Verdict.REFUSED:
                return Response(
                    status=HTTPStatus.UNAUTHORIZED,
                    body=b"log in with the name and password of a user who may run INFO\n",
                    headers={"WWW-Authenticate": 'Basic realm="pycluster"'},
                )
            case Verdict.UNKNOWN:
                return Response(body=self._outage_page(), content_type=CONTENT_TYPE)
        if request.path == "/":
            return Response(body=b"/metrics\n")
        return Response(body=await self._fresh_page(), content_type=CONTENT_TYPE)

    async def _say_ready(self, *, is_local: bool) -> Response:
        """Serve `/ready`. It needs no authentication, but only local clients get the reason for a failure."""
        problems = await self._readiness.problems([plan.node_id for plan in self.config().staying_nodes])
        if not problems:
            return Response(body=b"ready\n")
        text = "; ".join(problems) if is_local else "not ready"
        return Response(status=HTTPStatus.SERVICE_UNAVAILABLE, body=f"{text}\n".encode())

    def _outage_page(self) -> bytes:
        """Render only `redis_up 0`: no node can authenticate the request, but alerts must still fire."""
        config, page = self.config(), Page()
        for plan in config.staying_nodes:
            page.add(*UP, 0, labels_of(instance=instance_of(config.public_host, plan.port)))
        return page.encode()

    async def _fresh_page(self) -> bytes:
        """Return an up-to-date page. Concurrent requests share one scrape."""
        asked_ms = clock.monotonic_ms()
        async with self._looking:
            if self._made_ms + FRESH_MS <= asked_ms:
                self._page = await self._make_page()
                self._made_ms = clock.monotonic_ms()
            return self._page

    async def _make_page(self) -> bytes:
        gathered = await self._gatherer.look()
        page = Page()
        certificate_left_s = self._certificate.seconds_left(gathered.config.settings)
        for answer in gathered.answers:
            instance = instance_of(answer.host, answer.plan.port)
            node = labels_of(instance=instance)
            page.add(*UP, int(answer.figures is not None), node)
            problem = f"{node},{labels_of(err=answer.problem)}"
            name, has_failed = "redis_exporter_last_scrape_error", int(answer.figures is None)
            page.add(
                name,
                "gauge",
                "1 if the last scrape of the node failed; the err label has the cause",
                has_failed,
                problem,
            )
            name = "redis_exporter_last_scrape_duration_seconds"
            page.add(name, "gauge", "Duration of the last scrape of the node", answer.took_s, node)
            name, meaning = (
                "redis_tls_server_cert_expires_in_seconds",
                "Time until the TLS certificate expires; 0 if expired or absent",
            )
            page.add(name, "gauge", meaning, certificate_left_s, node)
            if answer.figures is not None:
                for unread in add_node(page, answer.figures, instance):
                    self._complaints.warning("skipped unparsable stats of %s: %s", instance, unread)
        add_cluster(page, gathered)
        if gathered.bus is not None:
            try:
                add_hosts(page, self._directory)
            except (SupervisorError, OSError) as exc:
                self._complaints.warning("cannot report the state of the hosts: %s", exc)
        self._failovers.add_to(page)
        return page.encode()
