"""A minimal memcached client, for workloads that depend on the replies."""

import socket
from collections.abc import Iterable
from typing import Self

from pycluster.bench.errors import BenchError


class MemcachedConnection:
    """A blocking connection. Any unexpected reply raises `BenchError`."""

    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection(("127.0.0.1", port), timeout=30)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._input = self._socket.makefile("rb")

    def fetch(self, keys: Iterable[bytes]) -> set[bytes]:
        """Return the subset of ``keys`` that exist."""
        self._socket.sendall(b"get %b\r\n" % b" ".join(keys))
        found = set()
        while (line := self._input.readline()) != b"END\r\n":
            word, key, _flags, size = self._split_reply(line, 4)
            if word != b"VALUE":
                raise BenchError(f"unexpected reply to get: {line!r}")
            self._input.read(int(size) + 2)
            found.add(key)
        return found

    def store(self, items: Iterable[tuple[bytes, bytes]]) -> None:
        """Store the given key-value pairs in one pipeline."""
        commands = [b"set %b 0 0 %d\r\n%b\r\n" % (key, len(value), value) for key, value in items]
        self._socket.sendall(b"".join(commands))
        for _ in commands:
            if (line := self._input.readline()) != b"STORED\r\n":
                raise BenchError(f"unexpected reply to set: {line!r}")

    def stats(self) -> dict[str, str]:
        """Return the server's general statistics."""
        self._socket.sendall(b"stats\r\n")
        found = {}
        while (line := self._input.readline()) != b"END\r\n":
            _word, name, value = self._split_reply(line, 3)
            found[name.decode()] = value.decode()
        return found

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._input.close()
        self._socket.close()

    def _split_reply(self, line: bytes, count: int) -> list[bytes]:
        fields = line.split(None, count - 1)
        if len(fields) != count:
            raise BenchError(f"unexpected reply {line!r}")
        return [word.strip() for word in fields]
