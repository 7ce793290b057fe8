"""Records the writes that a server of a ring has missed, so that it serves no stale value when it returns.

A client that writes a key to a fallback server adds the key to a set on the skipped server's *keeper*, which
is the next server in address order. Every client uses a server only under a short lease, which it takes when
it finds that set empty. Otherwise it deletes the listed keys first. A writer waits until all earlier leases
have expired, which delays only the first writes of an outage.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from typing import Any, Final

from pycluster.client.address import Address
from pycluster.client.errors import ClusterError, NodeError, NoNodeReachableError
from pycluster.client.patterns.spreading.ring import Ring
from pycluster.client.protocol.resp import encode
from pycluster.runtime import clock

log = logging.getLogger(__name__)

UNREACHABLE_ERRORS: Final = (NodeError, NoNodeReachableError, TimeoutError)
LEASE_MS: Final = 250
MISSED_KEYS_MAX: Final = 1_000_000
DELETE_BATCH_KEYS: Final = 1_000
BATCHES_PER_CALL_MAX: Final = 4


class MissedWrites:
    """One client's access to the sets of missed writes. Thread-safe.

    Args:
        ring: The servers.
        copies: How many servers store each key.
        execute: Runs a command on a server.
        is_down: Returns whether a server is being skipped after a failure.
    """

    def __init__(
        self,
        ring: Ring[Address],
        copies: int,
        execute: Callable[..., Any],
        is_down: Callable[[Address], bool],
    ) -> None:
        self._ring, self._copies, self._execute, self._is_down = ring, copies, execute, is_down
        nodes = sorted(ring.weights)
        self._keepers = dict(zip(nodes, nodes[1:] + nodes[:1], strict=True))
        self._lease_end_ms: dict[Address, int] = {}
        self._markers: dict[Address, tuple[str, int]] = {}
        """A member that this client added to a server's set, and the time by which it was added."""

    def record(self, node: Address, key: bytes) -> None:
        """Record that ``node`` has missed a write of ``key``. Raises ClusterError if that is impossible."""
        keeper, name = self._keepers[node], _set_name(node)
        if self._execute(keeper, "SCARD", name) >= MISSED_KEYS_MAX:
            raise ClusterError(
                f"{node} has missed writes of {MISSED_KEYS_MAX:,} keys; restart it or remove it from the ring"
            )
        self._execute(keeper, "SADD", name, key)
        # While the marker is in the set, no client has found the set empty.
        marker, added_ms = self._markers.get(node, ("", 0))
        if not marker or not self._execute(keeper, "SISMEMBER", name, marker):
            marker = f"{name}:{clock.new_token()}"
            self._execute(keeper, "SADD", name, marker)
            added_ms = clock.monotonic_ms()
            self._markers[node] = marker, added_ms
        time.sleep(max(0, added_ms + LEASE_MS - clock.monotonic_ms()) / 1_000)

    def catch_up(self, node: Address) -> bool:
        """Delete keys whose writes ``node`` has missed. Return whether none remain and it can be used."""
        for _ in range(BATCHES_PER_CALL_MAX):
            now_ms = clock.monotonic_ms()
            if now_ms < self._lease_end_ms.get(node, 0):
                return True
            keys = self._read_batch(node)
            if not keys:
                self._lease_end_ms[node] = now_ms + LEASE_MS
                return True
            try:
                self._delete(node, keys)
            except UNREACHABLE_ERRORS as exc:
                log.info("failed to delete the keys whose writes %s has missed: %s", node, exc)
                return False
        return False

    def _read_batch(self, node: Address) -> list[bytes]:
        """Return some missed keys. A server stays in use without its keeper, and writers then get errors."""
        keeper = self._keepers[node]
        if keeper == node or self._is_down(keeper):
            return []
        try:
            return list(map(encode, self._execute(keeper, "SRANDMEMBER", _set_name(node), DELETE_BATCH_KEYS)))
        except (ClusterError, TimeoutError) as exc:
            log.info("cannot check which writes %s has missed: %s", node, exc)
            return []

    def _delete(self, node: Address, keys: list[bytes]) -> None:
        """Delete the keys on ``node``, and on the fallback servers, where the next outage would find them."""
        self._execute(node, "DEL", *keys)
        # Before the fallback servers, so that a concurrent write to one of them is recorded again.
        self._execute(self._keepers[node], "SREM", _set_name(node), *keys)
        homes = {key: self._ring.nodes(key, self._copies) for key in keys}
        for other in self._keepers:
            fallback_keys = [key for key in keys if other not in homes[key]]
            if fallback_keys and not self._is_down(other):
                self._execute(other, "DEL", *fallback_keys)


def _set_name(node: Address) -> str:
    return f"ring:missed:{node}"
