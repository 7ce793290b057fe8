"""Builds samples of a cluster without querying any node."""

import attrs
import pytest

from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.monitoring.connections.exchange import Query
from pycluster.supervisor.monitoring.sample import Sample, local_nodes


def sample_of[R](config: ClusterConfig, *replies: R | None) -> Sample[R]:
    """Return a sample in which the first nodes of `config` have sent `replies`, and the bus is down."""
    nodes = zip(local_nodes(config, config.nodes), replies, strict=False)
    return Sample(config=config, nodes=tuple(attrs.evolve(node, reply=reply) for node, reply in nodes))


def run_query[R](query: Query[R], *replies: str | bytes, is_plain: bool = False, piece: int = 1_000) -> R:
    """Run a query against `replies`, received in chunks of `piece` bytes. Text is sent as a bulk string."""
    data = b"".join(
        each if isinstance(each, bytes) else b"$%d\r\n%s\r\n" % (len(each.encode()), each.encode())
        for each in replies
    )
    exchange = query.exchange(is_plain=is_plain)
    next(exchange)
    with pytest.raises(StopIteration) as stop:  # noqa: PT012
        for at in range(0, len(data) + piece, piece):
            exchange.send(data[at : at + piece])
    result: R = stop.value.value
    return result
