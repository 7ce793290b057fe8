"""Trio in guest mode, on a host loop that drives the engine."""

import os
import signal

import pytest
import trio
from unit.node.fake_engine import EngineStandIn

from pycluster.node.process.host_loop import HostLoop


class PipeEngine(EngineStandIn):
    """A fake engine that has work while its pipe contains bytes."""

    def __init__(self) -> None:
        self._reading, self.writing = os.pipe()
        self.taken = b""
        self.watched: list[int] = []

    def fileno(self) -> int:
        return self._reading

    def watch(self, fd: int) -> None:
        self.watched.append(fd)

    def unwatch(self, fd: int) -> None:
        self.watched.remove(fd)

    def take(self) -> None:
        self.taken += os.read(self._reading, 1)

    def close(self) -> None:
        os.close(self._reading)
        os.close(self.writing)


@pytest.fixture
def engine() -> PipeEngine:
    return PipeEngine()


def test_engine_loop_and_trio_tasks_run_concurrently(engine: PipeEngine) -> None:
    loop = HostLoop()
    turned = trio.Event()

    def turn() -> None:
        engine.take()
        if engine.taken == b"abc":
            turned.set()

    async def main() -> str:
        async with trio.open_nursery() as tasks:
            tasks.start_soon(loop.serve, engine, turn)
            for byte in (b"a", b"b", b"c"):
                os.write(engine.writing, byte)
                await trio.sleep(0.001)
            await turned.wait()
            assert len(engine.watched) == 1
            tasks.cancel_scope.cancel()
        os.write(engine.writing, b"d")
        await trio.sleep(0.001)
        return "result"

    assert loop.run(main) == "result"
    assert (engine.taken, engine.watched) == (b"abc", [])
    engine.close()


def test_serving_stops_when_should_continue_returns_false(engine: PipeEngine) -> None:
    loop = HostLoop()

    async def main() -> None:
        os.write(engine.writing, b"abc")
        await loop.serve(engine, engine.take, should_continue=lambda: len(engine.taken) < 2)

    loop.run(main)
    assert (engine.taken, engine.watched) == (b"ab", [])
    engine.close()


def test_exception_in_an_engine_iteration_propagates_to_the_task(engine: PipeEngine) -> None:
    loop = HostLoop()

    def fail() -> None:
        raise ValueError("damaged")

    async def main() -> None:
        os.write(engine.writing, b"x")
        await loop.serve(engine, fail)

    with pytest.raises(ValueError, match="damaged"):
        loop.run(main)
    assert engine.watched == []
    engine.close()


def test_signals_reach_tasks_while_the_loop_is_idle() -> None:
    async def main() -> int:
        with trio.open_signal_receiver(signal.SIGTERM) as signals:
            os.kill(os.getpid(), signal.SIGTERM)
            async for signum in signals:
                return signum
        return 0

    assert HostLoop().run(main) == signal.SIGTERM
