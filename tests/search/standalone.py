"""Standalone nodes, and small helpers for their search commands."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import redis
from replication.servers import Peer, start
from support.waiting import wait_until


@contextmanager
def running_node(folder: Path, **options: str) -> Iterator[Peer]:
    # The default time limit of 500 ms includes the time for which the node is descheduled.
    peer = start("ours", folder, search_timeout="0", **options)
    try:
        yield peer
    finally:
        peer.client.close()
        peer.process.stop()


def run(peer: Peer, command: str, *more: bytes | str, user: str | None = None) -> Any:
    """Run a command whose arguments have no spaces, followed by `more`. Return its raw RESP2 reply."""
    login: dict[str, Any] = {"username": user, "password": "secret"} if user else {}
    connection = redis.Connection(port=peer.port, protocol=2, socket_timeout=30, **login)
    try:
        connection.send_command(*command.split(), *more)
        return connection.read_response()
    finally:
        connection.disconnect()


def found(peer: Peer, query: str = "*", index: str = "idx") -> list[str]:
    """Return the sorted keys that match a query, and check the reported total."""
    total, *keys = run(peer, f"FT.SEARCH {index}", query, "NOCONTENT", "LIMIT", "0", "10000")
    assert total == len(keys)
    return sorted(key.decode() for key in keys)


def index_info(peer: Peer, field: str, index: str = "idx") -> float:
    """Return a numeric field of `FT.INFO`."""
    reply = run(peer, f"FT.INFO {index}")
    return float(reply[reply.index(field.encode()) + 1])


def wait_until_indexed(peer: Peer) -> None:
    wait_until(lambda: peer.client.info("modules")["search_indexes_backfilling"] == 0, "the backfill")


def fill(peer: Peer, count: int, prefix: str = "doc:") -> None:
    """Store `count` hashes. The field `n` is the key's number, and `tag` is that number modulo 10."""
    script = "for n = 0, ARGV[1] - 1 do redis.call('HSET', ARGV[2] .. n, 'n', n, 'tag', n % 10) end"
    peer.client.eval(script, 0, str(count), prefix)
