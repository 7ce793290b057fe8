"""Consistent hashing, which assigns keys to independent servers."""

import hashlib
import struct
from bisect import bisect_right
from collections.abc import Iterable, Mapping
from typing import Final

from pycluster.client.errors import UsageError

POINTS_PER_NODE: Final = 150
_RING_SIZE: Final = 2**64
_unpack_probes: Final = struct.Struct(">3Q").unpack


class Ring[N]:
    """An immutable consistent hash ring. A key belongs to the next node clockwise.

    Each key is hashed to three probes, and the probe closest to a node wins (multi-probe consistent hashing).
    With 150 points per node, the most loaded of ten nodes gets 6 % more than its fair share, compared with 13
    % (sometimes 25 %) for a single probe.

    Adding or removing a node moves only that node's share of the keys. Rings with the same nodes are
    identical in all processes, regardless of node order. :meth:`with_node` and :meth:`without_node` return
    new rings.

    Args:
        nodes: The nodes, or a mapping of nodes to weights. Each node is hashed by its ``str``.
        points: The number of virtual nodes per unit of weight. More points give a more even distribution and
            a larger ring.
    """

    def __init__(self, nodes: Iterable[N] | Mapping[N, int], *, points: int = POINTS_PER_NODE) -> None:
        weights = dict(nodes) if isinstance(nodes, Mapping) else dict.fromkeys(nodes, 1)
        if points < 1 or any(weight < 1 for weight in weights.values()):
            raise UsageError("points and weights must be at least 1")
        self.weights: Final[Mapping[N, int]] = weights
        self.points: Final = points
        circle: list[tuple[int, str, N]] = sorted(
            (_hash_to_point(f"{node}-{index}"), str(node), node)
            for node, weight in weights.items()
            for index in range(points * weight)
        )
        self._hashes = [point for point, *_ in circle]
        self._nodes = [node for *_, node in circle]

    def node(self, key: str | bytes) -> N:
        """Return the node that owns ``key``. Raises UsageError if the ring is empty."""
        if not self._nodes:
            raise UsageError("the ring has no nodes")
        return self._nodes[self._point_index(key)]

    def nodes(self, key: str | bytes, count: int) -> list[N]:
        """Return up to ``count`` distinct nodes clockwise from ``key``, for replication and failover."""
        found: dict[N, None] = {}
        start = self._point_index(key) if self._nodes else 0
        for offset in range(len(self._nodes)):
            if len(found) >= min(count, len(self.weights)):
                break
            found[self._nodes[(start + offset) % len(self._nodes)]] = None
        return list(found)

    def with_node(self, node: N, weight: int = 1) -> Ring[N]:
        """Return a new ring with ``node`` added."""
        return Ring({**self.weights, node: weight}, points=self.points)

    def without_node(self, node: N) -> Ring[N]:
        """Return a new ring without ``node``. Raises UsageError if it is not in the ring."""
        if node not in self.weights:
            raise UsageError(f"the ring has no node {node}")
        return Ring({one: weight for one, weight in self.weights.items() if one != node}, points=self.points)

    def __len__(self) -> int:
        return len(self.weights)

    def _point_index(self, key: str | bytes) -> int:
        """Return the index of the point that owns ``key``."""
        hashes, data = self._hashes, key.encode("utf-8", "surrogateescape") if isinstance(key, str) else key
        nearest, found = _RING_SIZE, 0
        for start in _unpack_probes(hashlib.blake2b(data, digest_size=24).digest()):
            index = bisect_right(hashes, start)
            distance = hashes[index] - start if index < len(hashes) else hashes[0] + _RING_SIZE - start
            if distance < nearest:
                nearest, found = distance, index % len(hashes)
        return found


def _hash_to_point(text: str) -> int:
    return int.from_bytes(
        hashlib.blake2b(text.encode("utf-8", "surrogateescape"), digest_size=8).digest(), "big"
    )
