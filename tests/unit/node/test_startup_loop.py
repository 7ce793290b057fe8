"""Clients are served before the node's main event loop has started."""

import os
import socket
import threading
from pathlib import Path
from unittest.mock import Mock

import pytest
from support.waiting import wait_until

from pycluster.node._engine import Engine, EngineError
from pycluster.node.process.startup_loop import StartupLoop

HOST = "127.0.0.1"


def test_engine_commands_are_served_and_python_commands_are_deferred() -> None:
    engine, events = Engine(), []
    with socket.create_connection((HOST, engine.listen(HOST, 0))) as client:
        with StartupLoop(engine, lambda: events.append("loaded")) as startup_loop:
            client.sendall(b"PING\r\nROLE\r\nCONFIG REWRITE\r\nPING\r\n")
            expected = b"+PONG\r\n*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n"
            assert client.recv(len(expected), socket.MSG_WAITALL) == expected
        assert (events, startup_loop.is_loaded) == (["loaded"], True)
        (request,) = startup_loop.pending_requests
        engine.reply(request.id, 7)
        assert client.recv(11, socket.MSG_WAITALL) == b":7\r\n+PONG\r\n"
    engine.close()


def test_load_that_ends_in_the_last_iteration_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    engine, events, is_turning = Mock(spec=Engine, is_loading=True), [], threading.Event()
    monkeypatch.setattr(f"{StartupLoop.__module__}.warn_if_over_limit", lambda _: events.append("checked"))

    def finish_load_when_woken(budget_us: int) -> list[object]:
        is_turning.set()
        os.eventfd_read(engine.watch.call_args.args[0])
        engine.is_loading = False
        return []

    engine.turn = finish_load_when_woken
    with Path(os.devnull).open("rb") as always_readable:
        engine.fileno = always_readable.fileno
        with StartupLoop(engine, lambda: events.append("loaded")):
            wait_until(is_turning.is_set, "the first iteration")
    assert events == ["checked", "loaded"]


def test_engine_error_is_raised_when_the_block_exits(tmp_path: Path) -> None:
    damaged = tmp_path / "dump.rdb"
    damaged.write_bytes(b"REDIS0010" + b"\xff" * 100)
    engine, events = Engine(), []
    engine.load_rdb(damaged)
    with pytest.raises(EngineError), StartupLoop(engine, lambda: events.append("loaded")):
        wait_until(
            lambda: "early turns" not in {each.name for each in threading.enumerate()},
            "the startup loop to fail",
        )
    assert events == []
    engine.close()
