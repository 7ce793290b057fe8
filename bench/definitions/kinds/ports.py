"""Benchmark types for the README's cluster at each kind of port."""

from typing import Literal

import attrs

from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.loads import Command
from pycluster.bench.definitions.kinds.metrics import Metric

PORT_KINDS = ("node port", "Redis port", "cache port", "plain port")
PROXY_PORT_KINDS = ("Redis port", "cache port")

type Floors = tuple[float | None, float | None]


def port_metric_name(name: str, port_kind: str) -> str:
    """Return the name of a metric that is measured at one of the `PORT_KINDS`."""
    return f"{name}, {port_kind}"


def per_port(
    metric: Metric,
    floors: Floors = (None, None),
    target: float | None = None,
    *,
    ports: tuple[str, ...] = PORT_KINDS,
) -> tuple[Metric, ...]:
    """Repeat a metric for each kind of port. The limits apply to the `PROXY_PORT_KINDS`."""
    floor_at = dict(zip(PROXY_PORT_KINDS, floors, strict=True))
    return tuple(
        attrs.evolve(
            metric,
            name=port_metric_name(metric.name, port),
            floor=floor_at.get(port),
            target=target if port in floor_at else None,
        )
        for port in ports
    )


@attrs.frozen(kw_only=True)
class PortsLoad(Benchmark):
    """A load at each kind of port of the README's cluster. The peer has one replica.

    All server processes share one core, and the client has another.

    Attributes:
        client: The load generator, or a Python client that reads one key: redis-py, or a raw socket that
            reconnects for each GET. With `writes`, redis-py pushes to a list instead.
        rate: Operations per second of an open loop. None selects a closed loop.
        pipelines: If given, one client sends these in turn instead, and all of them are one operation.
        lead_in_s: Unmeasured load before each lap, during which the proxy moves busy clients to shared links.
    """

    extra: bool = True
    laps: int = 1
    rounds: int = 15
    client: Literal["loadgen", "redis-py", "reconnecting"] = "loadgen"
    ports: tuple[str, ...] = PORT_KINDS
    pipelines: tuple[tuple[Command, ...], ...] = ()
    rate: float | None = None
    connections: int = 1
    pipeline: int = 1
    keys: int = 1
    key_size: int = 16
    value_size: int = 100
    reads: int = 1
    writes: int = 0
    lead_in_s: float = 0.25
    lap_s: float = 0.15


@attrs.frozen(kw_only=True)
class PortsIdle(Benchmark):
    """Total CPU usage and PSS of the README's cluster without clients. The peer has one replica."""

    extra: bool = True
    fresh_rounds_max: int = 1
    idle_s: float = 10.0
    idle_quick_s: float = 1.0


@attrs.frozen(kw_only=True)
class PortsMemory(Benchmark):
    """Payload per GB of PSS after a fill at each kind of port of the README's cluster, including replicas."""

    extra: bool = True
    fresh_rounds_max: int = 1
    keys: int = 1_000_000
    keys_quick: int = 20_000
    key_size: int = 50
    value_size: int = 1_024
