"""Client event callbacks, and OpenTelemetry spans and metrics."""

from collections.abc import Iterator
from typing import Any

import pytest
from client_servers import shells
from client_servers.scripted import OK, ScriptedServer, reply_sequence, slots_reply
from opentelemetry import metrics, trace
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from pycluster.client import Cluster
from pycluster.client.errors import ResponseError
from pycluster.client.events import Event, Reconnected, Redirected, Retried
from pycluster.client.patterns import Cache
from pycluster.client.patterns.cache.counts import CacheCounters


def test_redirects_retries_and_reconnects_emit_events(shell: str) -> None:
    async def scenario(client: Any) -> None:
        assert await client.get("foo") == b"v"
        assert events == [Redirected(12_182, one.address, two.address, asking=False)]
        events.clear()
        one.slots = two.slots  # the client may refresh its slot map from this node
        two.script = reply_sequence(None, b"+v\r\n")
        assert await client.get("foo") == b"v"
        kinds = [type(event) for event in events]
        assert kinds[0] is Retried
        assert Reconnected in kinds

    events: list[Event] = []
    with ScriptedServer(reply_sequence(b"")) as one, ScriptedServer(reply_sequence(b"+v\r\n")) as two:
        one.script = reply_sequence(b"-MOVED 12182 %s\r\n" % str(two.address).encode())
        one.slots = slots_reply(one.address)
        two.slots = slots_reply(two.address)
        shells.run(shell, scenario, one.address, on_event=events.append)


@pytest.fixture(scope="module")
def exported() -> Iterator[tuple[InMemorySpanExporter, InMemoryMetricReader]]:
    """Install in-memory exporters. Module-scoped, because OpenTelemetry can be set up once per process."""
    spans, metric_reader = InMemorySpanExporter(), InMemoryMetricReader()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(spans))
    trace.set_tracer_provider(provider)
    metrics.set_meter_provider(MeterProvider([metric_reader]))
    yield spans, metric_reader
    # The provider stays installed, so the exporter would otherwise retain the spans of all later tests.
    spans.shutdown()


def test_commands_produce_spans_with_error_codes_and_duration_metrics(
    shell: str, exported: tuple[InMemorySpanExporter, InMemoryMetricReader]
) -> None:
    async def scenario(client: Any) -> None:
        spans.clear()
        await client.set("k", "v")
        server.script = reply_sequence(b"-WRONGTYPE no\r\n")
        with pytest.raises(ResponseError):
            await client.incr("k")
        server.script = reply_sequence(b"+v\r\n")
        async with client.pipeline() as pipe:
            pipe.get("a")
            pipe.get("b")
            await pipe.execute()

    spans, metric_reader = exported
    with ScriptedServer(reply_sequence(OK)) as server:
        shells.run(shell, scenario, server.address)
    done, failed, queued = spans.get_finished_spans()
    assert [span.name for span in (done, failed, queued)] == ["SET", "INCRBY", "PIPELINE"]
    assert failed.attributes is not None
    assert failed.attributes["db.response.status_code"] == "WRONGTYPE"
    assert queued.attributes is not None
    assert queued.attributes["db.operation.batch.size"] == 2
    data = metric_reader.get_metrics_data()
    assert data is not None
    metrics_by_name = {one.name: one for one in data.resource_metrics[0].scope_metrics[0].metrics}
    point: Any = next(iter(metrics_by_name["db.client.operation.duration"].data.data_points))
    assert point.explicit_bounds[:3] == (0.001, 0.005, 0.01)
    assert point.attributes["db.system.name"] == "redis"


def test_spans_record_errors_of_pipelines_split_commands_and_transactions(
    shell: str, exported: tuple[InMemorySpanExporter, InMemoryMetricReader]
) -> None:
    async def scenario(client: Any) -> None:
        async with client.pipeline(raise_on_error=False) as pipe:
            pipe.set("a", 1)
            pipe.incr("b")
            await pipe.execute()
        with pytest.raises(ResponseError):
            await client.mset({"a": 1, "b": 2})
        with pytest.raises(ResponseError):
            await client.transaction(lambda pipe: pipe.incr("b"))

    spans, _ = exported
    spans.clear()
    with ScriptedServer(reply_sequence(OK, b"-OOM no\r\n")) as server:
        shells.run(shell, scenario, server.address)
    seen = {span.name: dict(span.attributes or {}) for span in spans.get_finished_spans()}
    for name in ("PIPELINE", "MSET", "MULTI"):
        assert seen[name]["error.type"] == "OutOfMemoryError"
        assert (seen[name]["db.namespace"], seen[name]["server.port"]) == ("0", server.address.port)


def test_single_command_produces_one_span_on_every_code_path(
    shell: str, exported: tuple[InMemorySpanExporter, InMemoryMetricReader]
) -> None:
    async def scenario(client: Any) -> None:
        await client.mget("a", "b")
        async with client.pipeline(transaction=True) as pipe:
            await pipe.watch("a")
            with pytest.raises(ResponseError):
                await pipe.get("a")

    spans, _ = exported
    with ScriptedServer(reply_sequence(b"*2\r\n$-1\r\n$-1\r\n", OK, b"-WRONGTYPE no\r\n")) as server:
        spans.clear()
        shells.run(shell, scenario, server.address)
    seen = [(span.name, dict(span.attributes or {})) for span in spans.get_finished_spans()]
    assert [name for name, _ in seen] == ["MGET", "WATCH", "GET"]
    assert "db.operation.batch.size" not in seen[0][1]
    assert seen[2][1]["error.type"] == "WrongTypeError"


def test_stale_hits_are_counted_for_each_function(
    pycluster_cluster: Any, exported: tuple[InMemorySpanExporter, InMemoryMetricReader]
) -> None:
    with Cluster(*pycluster_cluster.address) as cluster:
        cache = Cache(cluster, prefix="metric:", verify_hits=1)
        cache.set("a", 1, 600)
        assert cache.get_or_load("a", int, 600) == 0
    data = exported[1].get_metrics_data()
    assert data is not None
    metrics_by_name = {one.name: one for one in data.resource_metrics[0].scope_metrics[0].metrics}
    points: Any = metrics_by_name["pycluster.cache.stale_hits"].data.data_points
    assert {one.attributes["code.function.name"]: one.value for one in points}["int"] == 1


def test_calls_are_counted_for_each_function(
    pycluster_cluster: Any, exported: tuple[InMemorySpanExporter, InMemoryMetricReader]
) -> None:
    with Cluster(*pycluster_cluster.address) as cluster:
        cache = Cache(cluster, prefix="counted:")
        for _ in range(2):  # the totals include functions that no longer exist
            function, other = cache.cached(600)(_counted), cache.cached(600, key="other")(lambda: 1)
            function.invalidate(1)
            assert [function(1), function(1), function(1)] == [1, 1, 1]
            assert (function.counts, other.counts) == (CacheCounters(hits=2, misses=1), CacheCounters())
            del function
        assert cache.counts == CacheCounters(hits=4, misses=2)
    data = exported[1].get_metrics_data()
    assert data is not None
    metrics_by_name = {
        one.name: one for scope in data.resource_metrics[0].scope_metrics for one in scope.metrics
    }
    points: Any = metrics_by_name["pycluster.cache.calls"].data.data_points
    own = [one for one in points if one.attributes["code.function.name"] == "_counted"]
    assert {one.attributes["outcome"]: one.value for one in own} == {"hit": 4, "miss": 2}
    assert own[0].attributes["code.namespace"] == __name__


def _counted(number: int) -> int:
    return number
