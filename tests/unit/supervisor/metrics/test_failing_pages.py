"""The process that serves `/metrics`, `/ready` and the console survives any node reply."""

from pathlib import Path

import pytest
import trio
from trio.testing import MockClock, memory_stream_pair

from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.diagnostics.findings_cache import FindingsCache
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.metrics.console.monitor import ClusterMonitor
from pycluster.supervisor.metrics.http_server import HttpServer, Request, Response
from pycluster.supervisor.metrics.outsiders import Peer
from pycluster.supervisor.metrics.process import MetricsHandler
from pycluster.supervisor.monitoring.connections.exchange import ProbeError
from pycluster.supervisor.monitoring.connections.node_connection import NodeConnection

LOCAL = Peer(is_local=True, is_outsider=False)


async def test_handler_exception_returns_500_and_connection_survives() -> None:
    async def respond(request: Request) -> Response:
        return Response(body={"/ready": b"ready"}[request.path])

    client, server = memory_stream_pair()
    async with trio.open_nursery() as tasks:
        tasks.start_soon(lambda: HttpServer(respond).serve(server, LOCAL))
        for path, status in ((b"/metrics", b"500"), (b"/ready", b"200")):
            await client.send_all(b"GET %s HTTP/1.1\r\nHost: localhost\r\n\r\n" % path)
            assert (await client.receive_some()).split()[1] == status
        tasks.cancel_scope.cancel()


async def test_console_keeps_polling_after_exception(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    polls: list[float] = []

    async def poll(_monitor: ClusterMonitor) -> None:
        polls.append(autojump_clock.current_time())
        raise KeyError("count")

    monkeypatch.setattr(ClusterMonitor, "_poll", poll)
    with trio.move_on_after(5):
        await ClusterMonitor(ClusterDirectory(tmp_path), FindingsCache()).run()
    assert len(polls) > 1


async def test_metrics_report_only_redis_up_0_when_no_node_responds(tmp_path, monkeypatch):
    async def failing_query(*_args, **_options):
        raise ProbeError("no answer")

    config = ClusterConfig.new(
        host="127.0.0.1", port=7000, nodes=1, replicas=0, settings={}, log_format="text"
    )
    monkeypatch.setattr(ClusterDirectory, "load_config", lambda _directory: config)
    monkeypatch.setattr(NodeConnection, "query", failing_query)
    request = Request(path="/metrics", headers={}, peer=LOCAL)
    response = await MetricsHandler(ClusterDirectory(tmp_path)).respond(request)
    samples = [line for line in response.body.decode().splitlines() if not line.startswith("#")]
    assert samples == ['redis_up{instance="127.0.0.1:7000"} 0']
