"""Request traces for comparing caches, generated from a seed or read from a user's file."""

import math
from array import array
from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import cached_property, partial
from itertools import accumulate, count, islice, repeat
from random import Random
from struct import Struct

import attrs

KEYS = 100_000
REQUESTS = 1_000_000
# Large compared with the server's transient allocations, which count against the same limit.
VALUE_BYTES = 1_000
_SEED = 1
_SMALL_BYTES = 100
_LARGE_BYTES = 10_000
# In traces with two value sizes, keys from this number upward have large values.
_FIRST_LARGE_KEY = 50_000_000


@attrs.frozen(eq=False)
class Trace:
    """A sequence of key requests. On a miss, the cache stores the key."""

    name: str
    title: str
    keys: array[int]
    # Cache capacities, in entries, at which the trace is replayed.
    entries: tuple[int, ...]
    # If true, sizes come from `size_of` (default: 50 B to 4 KiB). Otherwise every value has `value_size`.
    has_mixed_values: bool = False
    value_size: int = VALUE_BYTES
    # Indexes of the requests that write their key with a TTL, whether they hit or miss.
    writes: frozenset[int] = frozenset()
    size_of: Callable[[int], int] | None = None

    @cached_property
    def oracle_general(self) -> bytes:
        """The trace in libcachesim's binary format: time, key, size and next access time of each request."""
        never = -1
        next_access, seen = array("q", bytes(8 * len(self.keys))), dict[int, int]()
        for position in range(len(self.keys) - 1, -1, -1):
            next_access[position] = seen.get(self.keys[position], never)
            seen[self.keys[position]] = position
        return b"".join(map(Struct("<IQIq").pack, count(), self.keys, repeat(1), next_access))

    def value_bytes(self, key: int) -> int:
        """Return the size of a key's value in bytes, which is deterministic."""
        return (self.size_of or mixed_bytes)(key) if self.has_mixed_values else self.value_size


def fixed_traces(scale: float = 1.0) -> Iterator[Trace]:
    """Yield deterministic traces with uniform value sizes. ``scale`` scales both requests and keys."""
    requests, keys = round(REQUESTS * scale), round(KEYS * scale)
    sizes = keys // 100, keys // 10
    for exponent in (0.7, 0.9, 1.0, 1.2):
        yield Trace(f"zipf-{exponent}", f"Zipf {exponent}", zipf_keys(exponent, keys, requests), sizes)
    yield Trace(
        "scans", "Zipf 0.9 with ten scans of new keys", scanned_zipf(0.9, keys=keys, requests=requests), sizes
    )
    loop = array("I", (index % (keys * 3 // 10) for index in range(requests)))
    yield Trace("loop", "a loop over 30 % of the keys", loop, sizes)
    shifting = _with_shifts(keys, requests)
    yield Trace("shifts", "Zipf 1.0, the hot keys change in each of ten phases", shifting, sizes)
    one_hit_keys = _with_one_hits(keys, requests)
    yield Trace("one-hits", "Zipf 1.0, a quarter of the requests are one-hit wonders", one_hit_keys, sizes)
    yield Trace("bursts", "each key requested five times in a short burst", _in_bursts(requests), sizes)


def session_traces(scale: float = 1.0) -> Iterator[Trace]:
    """Yield traces of sessions among pages that are never read. A session returns within the larger cache."""
    requests, entries = round(REQUESTS * scale), round(KEYS * scale) // 10
    for name, title, reads_at_once in (
        ("sessions-read", "sessions that are read at once and again later, among unread pages", 1),
        ("sessions-late", "sessions that are read only later, among unread pages", 0),
    ):
        yield Trace(name, title, _with_sessions(entries, requests, reads_at_once), (entries,))


def mixed_traces(scale: float = 1.0) -> Iterator[Trace]:
    """Yield traces with variable value sizes, or with a mix of reads and writes."""
    requests, keys = round(REQUESTS * scale), round(KEYS * scale)
    sizes = keys // 100, keys // 10
    zipf = zipf_keys(1.0, keys, requests)
    yield Trace("sizes", "Zipf 1.0, values of 50 B to 4 KiB", zipf, sizes, has_mixed_values=True)
    rng = Random(_SEED)
    writes = frozenset(index for index in range(requests) if rng.random() < 0.3)
    yield Trace("writes", "Zipf 1.0, 30 % writes with an expiry", zipf, sizes, writes=writes)
    two_sizes = partial(Trace, has_mixed_values=True, size_of=_small_or_large_bytes)
    title = "batches of new small keys among unread large values"
    yield two_sizes("small-new", title, _small_batches(keys, requests), (keys // 10,))
    for name, title, sequence in (
        ("large-once", "Zipf 1.0 of small keys, 2 % requests for new large values", _with_large_scan(zipf)),
        ("large-few", "Zipf 1.0, one key in 20 is large", _with_large_keys(zipf)),
        ("size-shifts", "Zipf 1.0, alternating between large and small keys", _with_size_shifts(zipf)),
    ):
        yield two_sizes(name, title, sequence, sizes)


def zipf_keys(exponent: float, keys: int, requests: int, seed: int = _SEED) -> array[int]:
    """Return requests in which key ``n`` has a probability proportional to ``1 / (n + 1) ** exponent``."""
    weights = list(accumulate((rank + 1) ** -exponent for rank in range(keys)))
    return array("I", Random(seed).choices(range(keys), cum_weights=weights, k=requests))


def scanned_zipf(exponent: float, *, keys: int, requests: int) -> array[int]:
    """Return Zipf requests interrupted by ten scans, each over ``0.4 * keys`` new keys."""
    scans, scan = 10, keys * 4 // 10
    between = requests // scans - scan
    zipf = zipf_keys(exponent, keys, between * scans)
    trace = array("I")
    for index in range(scans):
        trace += zipf[index * between : (index + 1) * between]
        trace.extend(range(keys + index * scan, keys + (index + 1) * scan))
    return trace


def _with_shifts(keys: int, requests: int) -> array[int]:
    rng = Random(_SEED)
    names = list(range(keys))
    trace = array("I")
    zipf = zipf_keys(1.0, keys, requests)
    for start in range(0, requests, requests // 10):
        rng.shuffle(names)
        trace.extend(names[rank] for rank in zipf[start : start + requests // 10])
    return trace


def _with_one_hits(keys: int, requests: int) -> array[int]:
    rng = Random(_SEED)
    new = iter(range(keys, keys + requests))
    return array("I", (next(new) if rng.random() < 0.25 else key for key in zipf_keys(1.0, keys, requests)))


def _in_bursts(requests: int) -> array[int]:
    """Request each key five times, at intervals of 0.1 % to 0.5 % of the trace length."""
    rng = Random(_SEED)
    times: list[tuple[float, int]] = []
    for key in range(requests // 5):
        at = rng.random() * requests
        for _ in range(5):
            times.append((at, key))
            at += rng.uniform(0.001, 0.005) * requests
    return array("I", (key for _, key in sorted(times)))


def _with_sessions(entries: int, requests: int, reads_at_once: int) -> array[int]:
    """Request new keys. Every tenth is a session that returns after 25 to 75 % of ``entries`` new keys."""
    rng, due, new = Random(_SEED), defaultdict[int, list[int]](list), count()
    trace = array("I")
    while len(trace) < requests:
        trace.append(key := next(new))
        if key % 10 == 0:
            trace.extend(repeat(key, reads_at_once))
            due[key + rng.randint(entries // 4, entries * 3 // 4)].append(key)
        trace.extend(due.pop(key, ()))
    return trace[:requests]


def _small_batches(keys: int, requests: int) -> array[int]:
    """Alternate between large values, requested once, and a batch of small keys, requested twice."""
    large, small = count(_FIRST_LARGE_KEY), count()
    trace = array("I", islice(large, keys // 10))
    while len(trace) < requests:
        trace.extend(islice(large, keys // 20))
        trace.extend(2 * list(islice(small, keys // 5)))
    return trace[:requests]


def _with_large_scan(zipf: array[int]) -> array[int]:
    rng, large = Random(_SEED + 1), count(_FIRST_LARGE_KEY)
    return array("I", (next(large) if rng.random() < 0.02 else key for key in zipf))


def _with_large_keys(zipf: array[int]) -> array[int]:
    return array("I", (key + _FIRST_LARGE_KEY if key % 20 == 19 else key for key in zipf))


def _with_size_shifts(zipf: array[int]) -> array[int]:
    """Ten phases, which request the large keys and the small keys in turn."""
    phase = len(zipf) // 10
    return array("I", (key if at // phase % 2 else key + _FIRST_LARGE_KEY for at, key in enumerate(zipf)))


def _small_or_large_bytes(key: int) -> int:
    return _LARGE_BYTES if key >= _FIRST_LARGE_KEY else _SMALL_BYTES


def mixed_bytes(key: int) -> int:
    """Return a size between 50 and 4096 bytes, distributed log-uniformly over the keys."""
    fraction = key * 2_654_435_761 % 2**32 / 2**32
    return round(50 * math.pow(4096 / 50, fraction))
