"""Runner for the latency of other clients while one client reads a very large value."""

import time

from pycluster.bench.definitions.kinds.delays import LargeGet
from pycluster.bench.probe import longest_wait_ms
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.wire import Connection, encode

CHUNK_BYTES = 1_000_000
SETTLE_S = 0.5
"""Time for the server to free its receive buffer, so that this cost is not attributed to the GET."""


def measure_large_get(benchmark: LargeGet, setup: Setup) -> Measurements:
    """Store the large value, then read it once while another client keeps reading a small one.

    Raises:
        BenchError: A command failed.
    """
    size_bytes = benchmark.size_bytes_quick if setup.quick else benchmark.size_bytes
    header = b"$%d\r\n" % size_bytes
    elapsed_s: list[float] = []
    with setup.server() as server, Connection(server.port) as connection:
        connection.run((("SET", "key:000000000000", "x"),))
        connection.send(b"*3\r\n$3\r\nSET\r\n$5\r\nlarge\r\n" + header)
        for sent_bytes in range(0, size_bytes, CHUNK_BYTES):
            connection.send(b"v" * min(CHUNK_BYTES, size_bytes - sent_bytes))
        connection.send(b"\r\n")
        connection.receive(1)
        time.sleep(SETTLE_S)

        def read() -> None:
            start_s = time.monotonic()
            connection.send(encode(("GET", "large")))
            connection.skip(len(header) + size_bytes + 2)
            elapsed_s.append(time.monotonic() - start_s)

        wait_ms = longest_wait_ms(server.port, read)
    return {"longest wait": wait_ms, "read": size_bytes / 1e6 / elapsed_s[0]}
