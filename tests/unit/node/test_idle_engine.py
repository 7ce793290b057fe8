"""An idle engine returns to Python only when Python has work to do."""

import select
import socket
import threading
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from support.waiting import WAIT_TIMEOUT_S

from pycluster.node._engine import Engine
from pycluster.node.process.engine_log import flush_engine_log
from pycluster.node.server import HOSTED_TURN_BUDGET_US


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[Engine]:
    (tmp_path / "data").mkdir()
    config = {"hz": "100", "dir": str(tmp_path / "data")}
    with closing(Engine(config=config, cluster=False, node_id="a" * 40, run_id="a" * 40)) as engine:
        yield engine


def run_turns(engine: Engine, timeout_s: float) -> int:
    """Run the engine until it has events, or a watched descriptor signals the timeout. Count the calls."""
    watched, wakeup = socket.socketpair()
    is_over, count = threading.Event(), 0

    def end() -> None:
        is_over.set()
        wakeup.send(b"x")

    with watched, wakeup, closing(poller := select.epoll()):
        engine.watch(watched.fileno())
        poller.register(engine.fileno(), select.EPOLLIN)
        (timer := threading.Timer(timeout_s, end)).start()
        while not (is_over.is_set() or engine.has_events):
            poller.poll()
            engine.turn(budget_us=HOSTED_TURN_BUDGET_US)
            flush_engine_log()
            count += 1
        timer.cancel()
        timer.join()
        engine.unwatch(watched.fileno())
    return count


def test_ticks_do_not_return_to_python(engine: Engine) -> None:
    assert run_turns(engine, 0.5) <= 3


def test_failed_save_and_its_end_are_reported_as_events(engine: Engine, tmp_path: Path) -> None:
    with socket.create_connection(("127.0.0.1", engine.listen("127.0.0.1", 0))) as client:
        (tmp_path / "data").rmdir()
        client.sendall(b"BGSAVE\r\n")
        run_turns(engine, WAIT_TIMEOUT_S)
        assert engine.take_events() == [("degraded",)]
        (tmp_path / "data").mkdir()
        client.sendall(b"BGSAVE\r\n")
        while engine.info("persistence")["rdb_last_bgsave_status"] == "err":
            run_turns(engine, WAIT_TIMEOUT_S)
            assert engine.take_events() == [("degraded",)]
        run_turns(engine, 1.5)
        assert engine.take_events() in ([], [("degraded",)])
        run_turns(engine, 1.5)
        assert not engine.has_events
