"""Scans of keys and collections, by clients and by scripts."""

import itertools
from abc import abstractmethod
from collections.abc import Callable, Iterator, Mapping

from pycluster.chaos.matrix.invariants import GrowingSet, ViolationError, check_cursor
from pycluster.chaos.matrix.ports import CLUSTER_PORTS, RESP_PORTS, Port
from pycluster.chaos.matrix.workloads.base import Circumstances, Workload
from pycluster.client import Cluster, ClusterError, ResponseError

ELEMENTS = 600
"""Exceeds the size of every compact encoding, because a scan returns such collections in one page."""
PAGE = 50
SWEPT_KEYS = 8
_SWEEP_SCRIPT = """
local cursor = '0'
repeat
    local page = redis.call('SCAN', cursor, 'MATCH', ARGV[1], 'COUNT', 1000)
    for _, key in ipairs(page[2]) do redis.call('DEL', key) end
    cursor = page[1]
until cursor == '0'
"""

_Sources = Mapping[str, tuple[set[str], Callable[[], Iterator[str]]]]
"""By description, some stored elements and a function that scans them."""


class Scan:
    """An iteration over unchanging elements, which must be complete unless it raises an error."""

    def __init__(self, elements: GrowingSet, iterator: Iterator[str]) -> None:
        self._elements, self._iterator = elements, iterator
        self._seen: list[str] = []
        self.is_over = False

    def advance(self, count: int | None = None) -> None:
        """Read ``count`` more elements, or all of them."""
        self.is_over = True
        page = list(itertools.islice(self._iterator, count))
        self._seen += page
        if len(page) == count:
            self.is_over = False
        else:
            self._elements.check(self._seen)


class _Scans(Workload):
    """Scans that start before the event and finish after it, and others that run during it."""

    def prepare(self) -> None:
        self._sources = self._create(self.connect())
        self._suspended = [self._start(what) for what in self._sources]
        for scan in self._suspended:
            scan.advance(ELEMENTS // 4)
        self._running: Scan | None = None

    def step(self) -> None:
        if self._running is None or self._running.is_over:
            self._running = self._start(self.rng.choice([*self._sources]))
        self._running.advance(2 * PAGE)

    def handle_restore(self) -> None:
        self._suspended, self._running = [], None

    def verify(self, circumstances: Circumstances) -> None:
        while self._suspended:
            self._suspended.pop().advance()
        for what in self._sources:
            self._start(what).advance()

    @abstractmethod
    def _create(self, client: Cluster[str]) -> _Sources:
        """Store the elements to scan."""

    def _start(self, what: str) -> Scan:
        names, iterate = self._sources[what]
        return Scan(GrowingSet(f"scanned {what}", names, names), iterate())


class KeyScans(_Scans):
    """``SCAN`` over keys in many slots, and over keys in one slot, so that a page ends within a slot."""

    def _create(self, client: Cluster[str]) -> _Sources:
        spread, tagged = f"{self.prefix}spread:", f"{self.prefix}{{{self.name}}}:"
        client.mset(dict.fromkeys(_names(spread) | _names(tagged), 1))
        return {
            "keys": (_names(spread), lambda: client.scan_iter(f"{spread}*", count=10 * PAGE)),
            "keys of one slot": (_names(tagged), lambda: client.scan_iter(f"{tagged}*", count=4 * PAGE)),
        }


class CollectionScans(_Scans):
    """``HSCAN``, ``SSCAN`` and ``ZSCAN``."""

    def _create(self, client: Cluster[str]) -> _Sources:
        names = _names("element:")
        fields, members, scores = (f"{self.prefix}{kind}" for kind in ("hash", "set", "zset"))
        client.hset(fields, mapping=dict.fromkeys(names, 1))
        client.sadd(members, *names)
        client.zadd(scores, dict.fromkeys(names, 1))
        return {
            "hash fields": (names, lambda: (each[0] for each in client.hscan_iter(fields, count=PAGE))),
            "set members": (names, lambda: client.sscan_iter(members, count=PAGE)),
            "sorted set members": (
                names,
                lambda: (each[0] for each in client.zscan_iter(scores, count=PAGE)),
            ),
        }


class Cursors(Workload):
    """The cursors that other clients see, which must fit in a double."""

    pause_s = 1.0

    def prepare(self) -> None:
        self._client, self._key = self.connect(protocol=2), f"{self.prefix}set"
        self._client.sadd(self._key, *_names("element:"))
        self._client.hset(f"{self.prefix}doc:1", "n", 1)
        self._client.hset(f"{self.prefix}doc:2", "n", 2)
        self._client.execute(
            "FT.CREATE", self.name, "PREFIX", 1, f"{self.prefix}doc:", "SCHEMA", "n", "NUMERIC"
        )

    def step(self) -> None:
        node = self._client.primary_of(self._key)
        check_cursor("SSCAN", int(self._client.execute("SSCAN", self._key, 0)[0]))
        check_cursor("SCAN", int(self._client.execute("SCAN", 0, node=node)[0]))

    def verify(self, circumstances: Circumstances) -> None:
        reply = self._client.execute("FT.AGGREGATE", self.name, "*", "LOAD", 1, "n", "WITHCURSOR", "COUNT", 1)
        check_cursor("FT.AGGREGATE", int(reply[1]))


class Scripts(Workload):
    """A script without declared keys that deletes by pattern. It must delete every match, or be refused."""

    # As in Redis Cluster, a client at a node port addresses such a script to one node.
    ports = RESP_PORTS - CLUSTER_PORTS
    pause_s = 1.0

    def prepare(self) -> None:
        self._client = self.connect()

    def step(self) -> None:
        batch = f"{self.prefix}{self.unique()}:"
        keys = [f"{batch}{number}" for number in range(SWEPT_KEYS)]
        # MSETNX cannot span slots, and a retried MSET could take effect again after the script.
        for key in keys:
            self._client.set(key, 1, nx=True)
        try:
            self._client.execute("EVAL", _SWEEP_SCRIPT, 0, f"{batch}*")
        except ClusterError as exc:
            if self.port is Port.CACHE and isinstance(exc, ResponseError) and exc.code == "REFUSED":
                return
            raise
        if left := self._client.exists(*keys):
            raise ViolationError(
                f"a script that deletes by pattern succeeded, but left {left} of {len(keys)} keys"
            )

    def verify(self, circumstances: Circumstances) -> None:
        self.step()


def _names(prefix: str) -> set[str]:
    return {f"{prefix}{number}" for number in range(ELEMENTS)}
