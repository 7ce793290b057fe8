import os
import socket

import pytest

from pycluster.bench.servers import (
    BenchError,
    ServerKind,
    find_free_ports,
    info,
    pinned_to_core,
    running_server,
    server_kind,
)


def test_cpu_affinity_is_restored_after_pinned_block() -> None:
    before = os.sched_getaffinity(0)
    core = max(before)
    with pinned_to_core(core):
        assert os.sched_getaffinity(0) == {core}
    assert os.sched_getaffinity(0) == before


def test_free_ports_skips_port_in_use() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        assert find_free_ports(3, start=port, end=65_536) > port
        with pytest.raises(BenchError, match="cannot find 1 consecutive free ports"):
            find_free_ports(1, start=port, end=port + 1)


def test_missing_server_program_raises() -> None:
    with pytest.raises(BenchError, match="executable no-such-server"):
        server_kind("no-such-server")


def test_server_is_pinned_to_core_and_stopped_on_exit() -> None:
    core = max(os.sched_getaffinity(0))
    with running_server(server_kind("valkey"), core=core) as server:
        assert os.sched_getaffinity(server.pid) == {core}
        assert info(server.port, "server")["valkey_version"].startswith("9.")
    assert info(server.port, "server") == {}


def test_server_that_exits_at_startup_raises_with_exit_status() -> None:
    with (
        pytest.raises(BenchError, match=r"waiting for false to serve: .* status 1"),
        running_server(server_kind("false"), core=None),
    ):
        pass


def test_foreign_server_on_port_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    slow = ServerKind(name="slow", argv=("sh", "-c", "exec sleep 60"))
    with running_server(server_kind("valkey"), core=None) as other:
        monkeypatch.setattr("pycluster.bench.servers.find_free_ports", lambda *_, **__: other.port)
        with (
            pytest.raises(BenchError, match=f"served by process {other.pid}"),
            running_server(slow, core=None),
        ):
            pass
