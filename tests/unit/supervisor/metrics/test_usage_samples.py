"""Replies to `HOTKEYS SAMPLE`, and the estimates computed from them."""

import pytest
import trio

from pycluster.supervisor.metrics.usage.estimates import PortSamples, WeightedRows, estimate_usage
from pycluster.supervisor.metrics.usage.node_sampler import NodeSampler, Row
from pycluster.supervisor.monitoring.connections.exchange import ProbeError
from pycluster.supervisor.monitoring.connections.probe import Target


def rows(prefix: str, count: int, amount: float, flag: int) -> list[Row]:
    return [Row(0, f"{prefix}:{number}", amount, flag) for number in range(count)]


def test_rates_and_hit_rate_weigh_each_sample_by_the_events_it_represents() -> None:
    busy = WeightedRows(rows("a", 10, 90, 1), scale=1 / 2)
    quiet = WeightedRows(rows("a", 500, 1, 0), scale=1 / 10)
    total, (pattern,) = estimate_usage(PortSamples(reads=[busy, quiet], evictions=[quiet]), 15)
    assert (pattern.pattern, pattern.reads_per_s, pattern.hit_share) == ("a:*", 500, 0.9)
    assert (total.reads_per_s, total.evictions_per_s) == (500, 50)


def test_unlisted_patterns_are_summed_in_a_last_row() -> None:
    keys = [
        WeightedRows([*rows("a", 50, 10, 1), *rows("b", 30, 10, 0), *rows("c", 20, 10, 1)], is_census=True)
    ]
    total, patterns = estimate_usage(PortSamples(keys=keys, memory=keys), 1)
    assert [(each.pattern, each.keys, each.no_ttl_share) for each in patterns] == [
        ("a:*", 50, 0),
        ("*", 50, 0.6),
    ]
    assert (total.keys, total.memory_bytes) == (100, 1_000)


@pytest.mark.parametrize(
    ("reply", "problem"),
    [
        (b"-LOADING the dataset is loading\r\n", "LOADING"),
        (b"*2\r\n$4\r\nrows\r\n*1\r\n:0\r\n", "malformed reply"),
    ],
)
def test_node_that_cannot_sample_raises_with_the_cause(reply: bytes, problem: str) -> None:
    async def respond(stream: trio.SocketStream) -> None:
        async for _ in stream:
            await stream.send_all(reply)

    async def sample() -> None:
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        sampler = NodeSampler(Target(*listener.socket.getsockname()), None)
        async with trio.open_nursery() as tasks:
            tasks.start_soon(trio.serve_listeners, respond, [listener])
            with pytest.raises(ProbeError, match=problem):
                await sampler.sample("LARGEST")
            await sampler.close()
            tasks.cancel_scope.cancel()

    trio.run(sample)
