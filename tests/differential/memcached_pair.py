"""Helpers that compare the engine's memcached protocol with Debian's memcached on the same requests."""

import re
import select
import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support.ports import free_port
from support.processes import running
from support.waiting import wait_until

from pycluster.node._engine import Engine

HOST = "127.0.0.1"
END = re.compile(rb"VERSION [^\r]*\r\n\Z")
"""Marks the end of each exchange: the reply to a trailing ``version`` request."""
TTL = re.compile(rb"(?<= t)\d+")
CAS_TOKEN = re.compile(rb"(^VALUE \S+ \d+ \d+) (\d+)\r|(?<= c)(\d+)", re.MULTILINE)
PADDED = re.compile(rb"^(VALUE \S+ \d+|VA) \d+((?: [^\r]*)?)\r\n(\d+) +\r$", re.MULTILINE)
"""Matches a counter that got shorter, which memcached pads with trailing spaces."""


def without_padding(reply: bytes) -> bytes:
    """Return the reply with memcached's counter padding removed."""
    return PADDED.sub(lambda match: b"%s %d%s\r\n%s\r" % (match[1], len(match[3]), match[2], match[3]), reply)


class MemcachedWire:
    """A memcached text protocol connection that remembers the last CAS token."""

    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection((HOST, port), timeout=30)
        self.cas_token = b"1"
        """The most recently received CAS token."""

    def list(self, request: bytes) -> bytes:
        """Send a request with an END-terminated reply. memcached reads no more input until it has sent the
        list.
        """
        self._socket.sendall(request)
        reply = b""
        while not reply.endswith(b"END\r\n"):
            received = self._socket.recv(1 << 20)
            assert received, reply
            reply += received
        return reply

    def exchange(self, request: bytes) -> bytes:
        """Send a request, with ``%N`` replaced by the last CAS token, and return the complete reply.

        CAS tokens in the reply are replaced by ``N``. TTLs are rounded to 100 seconds, because the clocks of
        the two servers are not synchronized.
        """
        self._socket.sendall(request.replace(b"%N", self.cas_token) + b"version\r\n")
        reply = b""
        while not END.search(reply):
            received = self._socket.recv(1 << 20)
            if not received:
                return reply + b"<closed>"
            reply += received
        reply = END.sub(b"", reply)
        for match in CAS_TOKEN.finditer(reply):
            self.cas_token = match[2] or match[3]
        reply = TTL.sub(lambda match: b"%d" % (round(int(match[0]) / 100) * 100), reply)
        return without_padding(CAS_TOKEN.sub(lambda match: match[1] + b" N\r" if match[1] else b"N", reply))

    def close(self) -> None:
        self._socket.close()


@contextmanager
def engine_ports(dump: Path | None = None, **settings: str) -> Iterator[tuple[int, int]]:
    """Run a standalone engine, optionally loaded from ``dump``, and yield its memcached and Redis ports."""
    engine = Engine(config=settings)
    redis_port = engine.listen(HOST, 0)
    if dump is not None:
        engine.load_rdb(dump)
    stopping = threading.Event()

    def serve() -> None:
        while not stopping.is_set():
            select.select([engine.fileno()], [], [], 0.05)
            engine.turn(budget_us=1_000)
        engine.close()

    with socket.create_server((HOST, 0)) as listener:
        listener.setblocking(False)
        engine.hold_memcached_port(listener.fileno())
        engine.open_plain_port()
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield listener.getsockname()[1], redis_port
        finally:
            stopping.set()
            thread.join()


@contextmanager
def memcached_port(program: str, *options: str) -> Iterator[int]:
    """Run a real memcached for the duration of the block and yield its port."""
    port = free_port()
    command = [program, "-l", HOST, "-p", str(port), "-U", "0", "-u", "nobody", "-t", "1", *options]
    with running(command, stderr=subprocess.DEVNULL):
        wait_until(lambda: _accepts_connections(port), "memcached to start")
        yield port


def _accepts_connections(port: int) -> bool:
    try:
        socket.create_connection((HOST, port)).close()
    except ConnectionRefusedError:
        return False
    return True
