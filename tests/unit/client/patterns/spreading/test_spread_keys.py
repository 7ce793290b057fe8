"""`SpreadKeys` copies hot keys on read, and deletes the copies when the value changes."""

import contextlib
import itertools
import random
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from pycluster.client.errors import ResponseError
from pycluster.client.patterns.spreading.async_spread_keys import _SpreadSteps
from pycluster.client.patterns.steps.steps import Send, Steps
from pycluster.client.protocol.request import Request
from pycluster.runtime import clock


class FakeServers:
    """Fake servers that store strings and return a configurable HOTKEYS reply."""

    def __init__(self) -> None:
        self.values: dict[Any, Any] = {}
        self.hot: list[Any] | ResponseError = []
        self.hotkeys_queries = 0

    def run(self, steps: Steps[Any]) -> Any:
        reply: Any = None
        try:
            while True:
                step = steps.throw(reply) if isinstance(reply, Exception) else steps.send(reply)
                if isinstance(step, Send):
                    reply = self._reply(step.request)
                else:
                    reply = [self._reply(request) for request in step.requests]  # type: ignore[union-attr]
        except StopIteration as stop:
            return stop.value

    def _reply(self, request: Request[Any]) -> Any:
        name, key, *rest = request.args
        match name:
            case "GET":
                return self.values.get(key)
            case "PTTL":
                return 60_000 if key in self.values else -2
            case "SET":
                self.values[key] = rest[0]
            case "UNLINK":
                self.values.pop(key, None)
            case "HOTKEYS":
                self.hotkeys_queries += 1
                return self.hot
        return None


@pytest.fixture
def set_time(monkeypatch: pytest.MonkeyPatch) -> Callable[[int], None]:
    def set_time(now_ms: int) -> None:
        monkeypatch.setattr(clock, "monotonic_ms", lambda: now_ms)

    set_time(0)
    return set_time


def test_key_is_copied_while_its_server_reports_it_as_hot(set_time: Callable[[int], None]) -> None:
    servers, spread = FakeServers(), _SpreadSteps(4, 1_000)
    original_key = spread.copy_key("k", 0)
    servers.run(spread.set("k", b"1", 60))
    assert list(servers.values) == [original_key]
    assert {servers.run(spread.get("k")) for _ in range(50)} == {b"1"}
    assert (len(servers.values), servers.hotkeys_queries) == (1, 1)

    set_time(1_000)
    servers.hot = [{b"key": original_key.encode(), b"reads-per-second": 9_000, b"writes-per-second": 0}]
    assert {servers.run(spread.get("k")) for _ in range(200)} == {b"1"}
    assert (len(servers.values), servers.hotkeys_queries, spread.counts.told) == (4, 2, 1)

    servers.run(spread.set("k", b"2", 60))
    assert len(servers.values) == 1
    assert {servers.run(spread.get("k")) for _ in range(200)} == {b"2"}
    servers.run(spread.delete("k"))
    assert servers.run(spread.get("k")) is None
    assert servers.values == {}


def test_server_without_hotkeys_is_queried_only_once(set_time: Callable[[int], None]) -> None:
    servers, spread = FakeServers(), _SpreadSteps(4, 1_000)
    servers.hot = ResponseError("ERR unknown command 'HOTKEYS'")
    servers.run(spread.set("k", b"1", 60))
    for now_ms in (0, 2_000, 4_000):
        set_time(now_ms)
        assert {servers.run(spread.get("k")) for _ in range(50)} == {b"1"}
    assert (servers.hotkeys_queries, spread.counts.silent, len(servers.values)) == (1, 1, 1)


@pytest.mark.parametrize("hot_reads", [0, 1])
def test_all_copies_agree_after_concurrent_calls(set_time: Callable[[int], None], hot_reads: int) -> None:
    for seed in range(200):
        rng, servers, spread = random.Random(seed), FakeServers(), _SpreadSteps(3, hot_reads)
        servers.run(spread.set("k", b"0", 60))
        calls = [spread.set("k", b"1", 60), spread.set("k", b"2", 60), spread.delete("k")][: 2 + seed % 2]
        running = [one_command_at_a_time(servers, call) for call in (*calls, *map(spread.get, "kkkk"))]
        while running:
            if next(call := rng.choice(running), "done") == "done":
                running.remove(call)
        source = servers.values.get(spread.copy_key("k", 0))
        assert source != b"0"
        assert {servers.run(spread.get("k")) for _ in range(20)} == {source}


@pytest.mark.parametrize(("first", "second"), [(4, 1), (8, 4), (9, 8), (16, 9), (40, 2), (40, 16), (2, 40)])
@pytest.mark.parametrize("hot_reads", [0, 1_000])
def test_writer_leaves_no_old_copy_of_a_client_with_another_count(
    first: int, second: int, hot_reads: int
) -> None:
    servers, one, other = FakeServers(), _SpreadSteps(first, 0), _SpreadSteps(second, hot_reads)
    for change, expected in ((other.set("k", b"new", 60), {b"new"}), (other.delete("k"), set())):
        servers.run(one.set("k", b"old", 60))
        servers.run(change)
        assert stored_copies(servers, one) == expected


def test_copies_agree_after_concurrent_writers_with_different_counts() -> None:
    for seed in range(200):
        rng, servers = random.Random(seed), FakeServers()
        writers = [_SpreadSteps(copies, 0) for copies in (2, 9, 20)]
        running = [
            one_command_at_a_time(servers, writer.set("k", b"%d" % number, 60))
            for number, writer in enumerate(writers)
        ]
        while running:
            call = rng.choice(running)
            if not list(itertools.islice(call, rng.choice((1, 1, 20)))):
                running.remove(call)
        assert stored_copies(servers, writers[0]) == {servers.values[writers[0].copy_key("k", 0)]}


def stored_copies(servers: FakeServers, spread: _SpreadSteps) -> set[bytes]:
    names = (spread.copy_key("k", copy) for copy in range(64))
    return {servers.values[name] for name in names if name in servers.values}


def one_command_at_a_time(servers: FakeServers, steps: Steps[Any]) -> Iterator[None]:
    reply: Any = None
    with contextlib.suppress(StopIteration):
        while True:
            step: Any = steps.send(reply)
            replies = []
            for request in [step.request] if isinstance(step, Send) else step.requests:
                yield
                replies.append(servers._reply(request))
            reply = replies[0] if isinstance(step, Send) else replies


def test_zero_threshold_copies_every_key_on_write() -> None:
    servers, spread = FakeServers(), _SpreadSteps(4, 0)
    servers.run(spread.set("k", b"1", 60))
    assert (len(servers.values), servers.run(spread.get("k")), servers.hotkeys_queries) == (4, b"1", 0)
