import os

import pytest

from pycluster.bench.affinity import pinned_to_core
from pycluster.bench.errors import BenchError
from pycluster.bench.runners.cluster.lifecycle import running_cluster
from pycluster.bench.servers import ServerKind, info, running_server, send_inline, server_kind


def test_cpu_affinity_is_restored_after_pinned_block() -> None:
    before = os.sched_getaffinity(0)
    core = max(before)
    with pinned_to_core(core):
        assert os.sched_getaffinity(0) == {core}
    assert os.sched_getaffinity(0) == before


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
        monkeypatch.setattr("pycluster.bench.servers.find_free_port_range", lambda *_, **__: other.port)
        with (
            pytest.raises(BenchError, match=f"served by process {other.pid}"),
            running_server(slow, core=None),
        ):
            pass


def test_valkey_servers_form_a_cluster() -> None:
    with running_cluster(server_kind("valkey"), None, primaries=2, replicas=0) as ports:
        assert all(b"cluster_size:2" in send_inline(port, b"CLUSTER", b"INFO") for port in ports)
