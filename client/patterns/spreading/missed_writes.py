"""Records the writes that a server of a ring has missed, so that it serves no stale value when it returns.

A client that writes a key to a fallback server adds the key to a set on all of the skipped server's
*keepers*, which are the next servers in address order. Every client uses a server only under a short lease,
which it takes when it finds those sets empty. Otherwise it deletes the listed keys first. A writer waits
until all earlier leases have expired, which delays only the first writes of an outage.

A fallback server can hold an old copy of any key, left by a failed write, an earlier outage or a smaller
ring. Its copy is therefore valid only while the key is in all sets of all skipped servers, and a writer
replaces an invalid copy before it records the key.

The sets can be evicted or lost in a restart, so each set also holds a *seal*, and a lease needs one sealed
set. A flag on the server distinguishes lost sets from the first use of the ring. In a ring of two servers,
that rule would stop the survivor of every failure, so it applies there only to a strict client.

A writer also retains its keys and adds a *marker* to the sets. A client that deletes the listed keys copies
the marker to the server. If the writer later finds the sets empty and no marker on the server, it deletes its
keys itself.
"""

import logging
import time
from collections.abc import Callable
from typing import Any, Final

from pycluster.client.address import Address
from pycluster.client.errors import (
    ClusterError,
    ConnectionFailedError,
    NodeError,
    NoNodeReachableError,
    NoPermissionError,
    ResponseError,
    is_local_timeout,
)
from pycluster.client.patterns.spreading.ring import Ring
from pycluster.client.protocol.resp import Argument, encode
from pycluster.runtime import clock

log = logging.getLogger(__name__)

UNREACHABLE_ERRORS: Final = (NodeError, NoNodeReachableError, TimeoutError)
LEASE_MS: Final = 250
MISSED_KEYS_MAX: Final = 1_000_000
DELETE_BATCH_KEYS: Final = 1_000
BATCHES_PER_CALL_MAX: Final = 4
LOST_BATCH_KEYS: Final = 10_000
KEEPERS_MAX: Final = 3
MARKER_TTL_S: Final = 24 * 3_600
SEAL: Final = b"ring:missed:seal"
"""The member of a set that has not been lost since its server last had no missed writes."""


class MissedWrites:
    """One client's access to the sets of missed writes. Thread-safe.

    Args:
        ring: The servers.
        copies: How many servers store each key.
        execute: Runs a command on a server.
        is_down: Returns whether a server is being skipped after a failure.
        is_strict: If False, a server is used although its sets cannot be read.
    """

    def __init__(
        self,
        ring: Ring[Address],
        copies: int,
        execute: Callable[..., Any],
        is_down: Callable[[Address], bool],
        is_strict: bool,
    ) -> None:
        self._ring, self._copies, self._execute, self._is_down = ring, copies, execute, is_down
        nodes = sorted(ring.weights)
        self._keepers = {
            node: (nodes[index + 1 :] + nodes[:index])[:KEEPERS_MAX] for index, node in enumerate(nodes)
        }
        self._is_strict = is_strict
        self._needs_seal = is_strict or len(nodes) > 2
        self._lease_end_ms: dict[Address, int] = {}
        self._markers: dict[Address, tuple[str, int]] = {}
        """A member that this client added to a server's sets, and the time by which it was added."""
        self._recorded: dict[Address, dict[bytes, str]] = {node: {} for node in nodes}
        """The keys that this client has recorded, each with the marker that was in the sets."""
        self._behind: set[Address] = set()
        """The servers whose sets were not empty when this client last read them."""
        self._unsealed_until_ms: dict[Address, int] = {}
        """The servers without a sealed set, and the time at which each is checked again."""

    def is_recorded(self, nodes: list[Address], key: bytes) -> bool:
        """Return whether ``key`` is known to be in every set of each of ``nodes``."""
        try:
            return all(
                self._execute_unless_down(keeper, "SISMEMBER", _set_name(node), key)
                for node in nodes
                for keeper in self._keepers[node]
            )
        except (*UNREACHABLE_ERRORS, NoPermissionError) as exc:
            raise_if_local(exc)
            log.debug("cannot read the missed writes of %s: %s", nodes, exc)
            return False

    def record(self, node: Address, key: bytes) -> None:
        """Record that ``node`` has missed a write of ``key``. Raises ClusterError if that is impossible."""
        name, recorded = _set_name(node), self._recorded[node]
        sizes = self._on_keepers(node, "SCARD", name).values()
        if max(len(recorded), *sizes) >= MISSED_KEYS_MAX:
            raise ClusterError(
                f"{node} has missed writes of {MISSED_KEYS_MAX:,} keys; restart it or remove it from the ring"
            )
        keepers = self._on_keepers(node, "SADD", name, key)
        # While the marker is in a set, no client has found that set empty.
        marker, added_ms = self._markers.get(node, ("", 0))
        if not marker or not all(self._on_keepers(node, "SISMEMBER", name, marker).values()):
            marker = f"{name}:{clock.new_token()}"
            self._on_keepers(node, "SADD", name, marker)
            added_ms = clock.monotonic_ms()
            self._markers[node] = marker, added_ms
        recorded[key] = marker
        self._behind.add(node)
        time.sleep(max(0, added_ms + LEASE_MS - clock.monotonic_ms()) / 1_000)
        for keeper in self._keepers[node]:
            if keeper not in keepers:
                raise ClusterError(
                    f"{node} has missed the write, and {keeper} is unreachable and cannot record that; "
                    "the old value may reappear, so retry the write"
                )

    def catch_up(self, node: Address) -> bool:
        """Delete keys whose writes ``node`` has missed. Return whether none remain and it can be used."""
        if not self._keepers[node]:  # the only server has no fallback, so it misses no writes
            return True
        for _ in range(BATCHES_PER_CALL_MAX):
            now_ms = clock.monotonic_ms()
            if now_ms < self._lease_end_ms.get(node, 0):
                return True
            if now_ms < self._unsealed_until_ms.get(node, 0):
                return False
            try:
                unsealed = self._find_unsealed(node)
                if unsealed is None:
                    return False
                keys = self._read_batch(node) or self._lost_batch(node)
                if not keys:
                    self._seal(node, unsealed)
                    self._lease_end_ms[node] = now_ms + LEASE_MS
                    return True
                self._delete(node, keys)
            except UNREACHABLE_ERRORS as exc:
                raise_if_local(exc)
                log.info("failed to delete the keys whose writes %s has missed: %s", node, exc)
                return False
        return False

    def _find_unsealed(self, node: Address) -> list[Address] | None:
        """Return the servers that lack their seal or flag, or None if missed writes may have been lost."""
        if not self._needs_seal:
            return []
        try:
            # The flag is written after the seals, so it is read before them.
            flag = encode(self._execute(node, "GET", _flag_name(node)) or b"")
            seals = self._on_keepers(node, "SISMEMBER", _set_name(node), SEAL)
        except NoPermissionError:
            if self._is_strict:
                raise
            return []
        keepers = self._flag(node)
        was_sealed = not set(flag.split()).isdisjoint(keepers.split())
        if was_sealed and not any(seals.values()):
            if node not in self._unsealed_until_ms:
                log.warning(
                    "not using %s, because the sets of its missed writes are lost or unreachable; "
                    "if they are lost, flush that server",
                    node,
                )
            self._unsealed_until_ms[node] = clock.monotonic_ms() + LEASE_MS
            return None
        self._unsealed_until_ms.pop(node, None)
        unsealed = [keeper for keeper, is_sealed in seals.items() if not is_sealed]
        return unsealed if flag == keepers else [*unsealed, node]

    def _seal(self, node: Address, servers: list[Address]) -> None:
        """Seal the sets on ``servers``, and flag ``node`` if it is among them. It has no missed writes."""
        try:
            for server in servers:
                if server == node:
                    self._execute(node, "SET", _flag_name(node), self._flag(node))
                else:
                    self._execute(server, "SADD", _set_name(node), SEAL)
        except ResponseError as exc:  # a read-only user or a full server; the next lease tries again
            log.debug("cannot seal the sets of %s: %s", node, exc)

    def _flag(self, node: Address) -> bytes:
        """Return the value of a server's flag. It lists the keepers, because another ring has no seals."""
        return " ".join(map(str, self._keepers[node])).encode()

    def _on_keepers(self, node: Address, *command: Argument) -> dict[Address, Any]:
        """Run a command on the reachable keepers of ``node``. Raises NoNodeReachableError if none is."""
        replies, failed = {}, list[tuple[Address, Exception]]()
        for keeper in self._keepers[node]:
            try:
                replies[keeper] = self._execute_unless_down(keeper, *command)
            except UNREACHABLE_ERRORS as exc:
                raise_if_local(exc)
                failed.append((keeper, exc))
        if not replies:
            raise NoNodeReachableError(failed)
        return replies

    def _read_batch(self, node: Address) -> list[bytes]:
        """Return some missed keys. Raise if all sets are unreadable and the server cannot do without them."""
        try:
            batches = self._on_keepers(node, "SRANDMEMBER", _set_name(node), DELETE_BATCH_KEYS)
        except (ClusterError, TimeoutError) as exc:
            raise_if_local(exc)
            is_outage = isinstance(exc, UNREACHABLE_ERRORS)
            if self._is_strict or node in self._behind or (is_outage and self._needs_seal):
                raise
            return []
        keys = list({encode(key) for batch in batches.values() for key in batch} - {SEAL})
        if keys:
            self._behind.add(node)
        else:
            self._behind.discard(node)
        return keys

    def _lost_batch(self, node: Address) -> list[bytes]:
        """Return a batch of recorded keys whose sets were lost before any client deleted the keys."""
        recorded = self._recorded[node]
        snapshot = recorded.copy()
        markers = set(snapshot.values())
        lost_markers = {marker for marker in markers if self._execute(node, "GET", marker) is None}
        for key, marker in snapshot.items():
            if marker not in lost_markers and recorded.get(key) == marker:
                recorded.pop(key, None)
        return [key for key, marker in snapshot.items() if marker in lost_markers][:LOST_BATCH_KEYS]

    def _delete(self, node: Address, keys: list[bytes]) -> None:
        """Delete the keys on ``node``, and free the memory of their fallback copies."""
        name = _set_name(node)
        markers = {key for key in keys if key.startswith(f"{name}:".encode())}
        homes = {key: self._ring.nodes(key, self._copies) for key in keys if key not in markers}
        self._execute(node, "DEL", *keys)
        for other in self._keepers:
            if other != node and (fallback_keys := [key for key in homes if other not in homes[key]]):
                try:
                    self._execute_unless_down(other, "DEL", *fallback_keys)
                except UNREACHABLE_ERRORS as exc:
                    log.info("leaving invalid fallback copies on %s: %s", other, exc)
        for marker in markers:
            self._execute(node, "SET", marker, "", "EX", MARKER_TTL_S)
        for key in keys:
            self._recorded[node].pop(key, None)
        self._on_keepers(node, "SREM", name, *keys)

    def _execute_unless_down(self, server: Address, *command: Argument) -> Any:
        if self._is_down(server):
            raise ConnectionFailedError(server, "it was unreachable a moment ago")
        return self._execute(server, *command)


def raise_if_local(error: Exception) -> None:
    """Raise a timeout that this process has caused, which does not make a server unreachable."""
    if is_local_timeout(error):
        raise error


def _set_name(node: Address) -> str:
    return f"ring:missed:{node}"


def _flag_name(node: Address) -> str:
    return f"{_set_name(node)}@keepers"
