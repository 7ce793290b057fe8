"""Helpers for the tests of a Redis port's connections."""

from typing import Any

from differential.conversations import argv_of
from differential.wire import CLOSED, Wire, encode
from proxy.comparison import commands
from support.waiting import attempts_until_timeout


def send(wire: Wire, *lines: str) -> None:
    """Send commands without reading their replies."""
    wire.send_raw(b"".join(map(encode, commands(*lines))))


def call(wire: Wire, line: str) -> bytes:
    """Send a command, and return the bytes of its reply."""
    return wire.call(*argv_of(line)).raw


def read_until(wire: Wire, expected: bytes) -> list[bytes]:
    """Read frames up to `expected`, and return the earlier ones."""
    earlier: list[bytes] = []
    while (frame := wire.frames(1)[0]).raw != expected:
        assert frame != CLOSED, earlier
        earlier.append(frame.raw)
    return earlier


def client_fields(wire: Wire) -> dict[str, str]:
    """Return the fields of CLIENT INFO."""
    line = wire.call(b"CLIENT", b"INFO").text.decode().removeprefix("txt:")
    return dict(field.split("=", 1) for field in line.split())


def make_busy(wire: Wire, observer: Any) -> None:
    """Send reads until the client's commands bypass its dedicated link, which counts only its own."""
    client_id, reads = client_fields(wire)["id"], commands("GET busy") * 1_000

    def count() -> int:
        return int(observer.client_list(client_id=[client_id])[0]["tot-cmds"])

    for _ in attempts_until_timeout("the client to use a shared link"):
        before = count()
        wire.exchange(reads)
        if count() < before + len(reads):
            return
