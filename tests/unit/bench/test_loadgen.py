import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from functools import partial

import pytest
from support.ports import free_port
from support.waiting import WAIT_TIMEOUT_S

from pycluster.bench import _loadgen
from pycluster.bench.servers import Server, info, running_server, send_inline, server_kind


@pytest.fixture(scope="module")
def valkey() -> Iterator[Server]:
    """A Valkey server shared by the tests in this module."""
    with running_server(server_kind("valkey"), core=None) as server:
        yield server


def test_reads_hit_every_prefilled_key(valkey: Server) -> None:
    filled = _loadgen.run(
        "127.0.0.1", valkey.port, ops=3_000, keys=3_000, reads=0, distribution="sequential", pipeline=16
    )
    assert (filled["ops_done"], filled["errors"]) == (3_000, {})
    read = _loadgen.run(
        "127.0.0.1", valkey.port, ops=2_000, keys=3_000, writes=0, rate=20_000.0, value_size=100
    )
    assert (read["hits"], read["misses"], read["latency"]["count"]) == (2_000, 0, 2_000)


def test_all_connections_authenticate(valkey: Server) -> None:
    writes = partial(_loadgen.run, "127.0.0.1", valkey.port, ops=100, keys=10, reads=0, connections=3)
    send_inline(valkey.port, b"ACL SETUSER loader on >secret +@all ~*")
    send_inline(valkey.port, b"ACL SETUSER default -set")
    try:
        done = writes(username="loader", password="secret")
    finally:
        send_inline(valkey.port, b"ACL SETUSER default +@all")
    assert (done["ops_done"], done["errors"]) == (100, {})
    with pytest.raises(ConnectionError, match=r"authentication with .* failed: WRONGPASS"):
        writes(username="loader", password="wrong")


def test_writes_use_requested_sizes_and_ttl(valkey: Server) -> None:
    _loadgen.run(
        "127.0.0.1",
        valkey.port,
        ops=1,
        keys=1,
        key_size=20,
        value_size=37,
        expire_s=600,
        reads=0,
        connections=1,
    )
    key = b"key:" + b"0" * 16
    assert send_inline(valkey.port, b"STRLEN", key) == b":37"
    assert 540 < int(send_inline(valkey.port, b"TTL", key).removeprefix(b":")) <= 600


def test_opens_requested_number_of_connections(valkey: Server) -> None:
    before = int(info(valkey.port, "stats")["total_connections_received"])
    _loadgen.run("127.0.0.1", valkey.port, ops=100, connections=7, cluster=False)
    after = int(info(valkey.port, "stats")["total_connections_received"])
    # One extra connection probes the server, and another fetches this counter.
    assert after - before == 7 + 1 + 1


def test_invalid_settings_raise_value_error(valkey: Server) -> None:
    with pytest.raises(ValueError, match="connections must be 1 to 20000"):
        _loadgen.run("127.0.0.1", valkey.port, ops=1, connections=0)
    with pytest.raises(ValueError, match="exactly one of ops and duration_s"):
        _loadgen.run("127.0.0.1", valkey.port)
    with pytest.raises(ValueError, match="duration_s"):
        _loadgen.run("127.0.0.1", valkey.port, duration_s=float("nan"))


def test_unreachable_or_non_cluster_server_raises_connection_error(valkey: Server) -> None:
    port = free_port()
    with pytest.raises(ConnectionError, match=f"cannot connect to 127.0.0.1:{port}"):
        _loadgen.run("127.0.0.1", port, ops=1)
    with pytest.raises(ConnectionError, match="is not a cluster node: ERR"):
        _loadgen.run("127.0.0.1", valkey.port, ops=1, cluster=True)


def test_sigint_interrupts_run(valkey: Server) -> None:
    program = (
        "import sys; from pycluster.bench import _loadgen\n"
        "try: _loadgen.run('127.0.0.1', int(sys.argv[1]), duration_s=60.0, rate=10.0)\n"
        "except KeyboardInterrupt: print('interrupted')\n"
    )
    process = subprocess.Popen(
        [sys.executable, "-c", program, str(valkey.port)], stdout=subprocess.PIPE, text=True
    )
    # The run has started once this many clients are connected.
    while int(info(valkey.port, "clients")["connected_clients"]) < 50:
        assert process.poll() is None
    process.send_signal(signal.SIGINT)
    assert process.communicate(timeout=WAIT_TIMEOUT_S)[0] == "interrupted\n"


def test_report_is_json_serializable(valkey: Server) -> None:
    report = _loadgen.run("127.0.0.1", valkey.port, ops=10, connections=2)
    assert json.loads(json.dumps(report)) == report
    assert report["ops"] == report["ops_done"] == 10
