"""The server configurations under comparison, and the operations that all measurements share."""

import contextlib
import itertools
from collections.abc import Iterator, Sequence

import attrs

from pycluster.bench.errors import BenchError
from pycluster.bench.runners.setup import Cores, Setup
from pycluster.bench.servers import Server, ServerKind, wait_for
from pycluster.bench.wire import Connection, encode, execute

PIPELINE = 16
KEY_FORMAT = b"key:%012d"
"""The keys of the load generator."""
SET_FORMAT = b"*3\r\n$3\r\nSET\r\n$16\r\n" + KEY_FORMAT + b"\r\n$%d\r\n%b\r\n"
_SERVER_OPTIONS = ("--enable-debug-command", "local")
_FILL_PIPELINE = 64
_CHECKED_KEYS = 100


@attrs.frozen
class Side:
    """A server program, with compression on or off."""

    name: str
    kind: ServerKind
    is_compressing: bool = False

    @contextlib.contextmanager
    def running(self, cores: Cores) -> Iterator[Server]:
        """Run a fresh server on the servers' core."""
        with Setup(self.kind, cores, quick=False).server(*_SERVER_OPTIONS) as server:
            if self.is_compressing:
                execute(server.port, ("CONFIG", "SET", "value-compression", "yes"))
            yield server


def count_keys(values: Sequence[bytes], total_bytes: float) -> int:
    """Return the number of keys whose values add up to about ``total_bytes``."""
    return round(total_bytes * len(values) / sum(map(len, values)))


def encode_sets(values: Sequence[bytes], keys: Sequence[int], *, shift: int = 0) -> Iterator[bytes]:
    """Yield a SET for each key. Key ``n`` gets value ``n + shift``, modulo the number of values."""
    for key in keys:
        value = values[(key + shift) % len(values)]
        yield SET_FORMAT % (key, len(value), value)


def join_pipelines(requests: Iterator[bytes]) -> list[bytes]:
    """Join the requests into pipelines of exactly `PIPELINE`, and drop the remainder."""
    return list(map(b"".join, zip(*itertools.repeat(requests, PIPELINE), strict=False)))


def fill(port: int, values: Sequence[bytes], keys: int) -> None:
    """Write ``keys`` keys and wait for their compression. Raises `BenchError` if they read back wrongly."""
    with Connection(port) as connection:
        connection.run_batches(encode_sets(values, range(keys)), _FILL_PIPELINE)
        wait_for_compression(port)
        for key in range(0, keys, max(keys // _CHECKED_KEYS, 1)):
            if connection.call(encode(("GET", KEY_FORMAT % key))) != values[key % len(values)]:
                raise BenchError(f"the server on port {port} returned a wrong value for key {key}")


def wait_for_compression(port: int) -> None:
    """Wait until no training or re-encoding is due. Returns at once for a server without the feature."""
    with Connection(port) as connection:
        wait_for(
            lambda: connection.info("memory").get("value_compression_in_progress") != "1",
            what="the background compression",
        )
