"""The near cache of the Django backend, which all threads and event loops of a process share.

Callers only read local copies and nominate hot keys. The tracking threads make the copies, so no caller
waits for a tracking connection. A copy holds bytes, which each caller deserializes.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from pycluster.client.cluster import Cluster
from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.tags import Tags, tags_in
from pycluster.client.patterns.django.clients import CLIENTS
from pycluster.client.patterns.django.near_registry import NEAR_CACHES, drop_copies
from pycluster.client.patterns.drivers.deletion_queue import is_queued
from pycluster.client.patterns.errors import UnreadableValueError
from pycluster.client.patterns.near.near_cache import NearCache
from pycluster.client.patterns.near.state import Client, Decode, NearSettings, PendingCopy
from pycluster.client.patterns.near.store import MISSING
from pycluster.client.patterns.values.envelope import (
    FLAG_COMPRESSED,
    FOREVER_MS,
    MAGIC,
    parse_if_value,
    plain_header,
)
from pycluster.client.protocol.resp import encode

HOT_READS_PER_S_DEFAULT: Final = 2
COPY_BYTES_MAX: Final = 256 * 1_024


def near_cache_for(client: Cluster[Any], tag_prefix: str, option: object) -> SharedNearCache:
    """Return the process's near cache for a value of the ``near_cache`` option. Raises UsageError."""
    settings = {} if option is True else option
    names = [*NearSettings.__annotations__, "functions"]
    if not isinstance(settings, Mapping) or settings.keys() - names:
        raise UsageError(f"invalid near_cache {option!r}; expected True or a dict with {', '.join(names)}")
    for count in ("size", "bytes_max", "hot_reads"):
        if not isinstance(settings.get(count, 0), int):
            raise UsageError(f"the near_cache's {count} must be an integer, got {settings[count]!r}")
    if not isinstance(settings.get("functions", False), bool):
        raise UsageError(f"the near_cache's functions must be True or False, got {settings['functions']!r}")
    name = id(client), tag_prefix, repr(settings)
    if name not in NEAR_CACHES:
        NEAR_CACHES.setdefault(name, SharedNearCache(client, tag_prefix, settings))
    near: SharedNearCache = NEAR_CACHES[name]
    return near


class SharedNearCache(NearCache):
    """A near cache that is always active. The copy of a key is an integer's digits or a plain envelope."""

    _queries_candidates = False  # with a low threshold, every key that was read would be a candidate

    def __init__(self, cluster: Cluster[Any], tag_prefix: str, settings: Mapping[str, Any]) -> None:
        options: dict[str, Any] = {"hot_reads": HOT_READS_PER_S_DEFAULT, **settings}
        self._serves_functions = options.pop("functions", False)
        super().__init__(cluster, **options)
        self._untagged = Tags(tag_prefix, ())
        self._is_active = True

    def for_functions(self, client: Client) -> FunctionCopies | None:
        """Return the ``near`` argument for a read-through cache that uses ``client``."""
        kind = FunctionCopies if isinstance(client, Cluster) else AsyncFunctionCopies
        return kind(self, client) if self._serves_functions else None

    def record_read(self, key: str, raw: object) -> None:
        """Count a server's reply to a GET, and nominate the value for a copy if its key is hot."""
        if type(raw) is not bytes or not 0 < len(raw) <= COPY_BYTES_MAX or not self._admits(key, raw):
            return
        entry, tags = None, self._untagged
        if raw[0] == MAGIC:
            entry = parse_if_value(raw)
            if entry is None or entry.flags & ~FLAG_COMPRESSED or entry.fresh_until_ms != FOREVER_MS:
                return
            tags = tags_in(tags.prefix, entry.tags)
        elif not raw.removeprefix(b"-").isdigit():
            return

        def decode(replies: Sequence[Any]) -> tuple[Callable[[], Any], None] | None:
            current, *versions = (None if reply is None else encode(reply) for reply in replies)
            if current != raw or (entry is not None and tags.encode_versions(versions) != entry.tags):
                return None
            plain = raw if entry is None else plain_header(entry.code) + entry.payload()
            return (lambda: plain, None) if len(plain) <= COPY_BYTES_MAX else None

        self.nominate(CLIENTS.current_client(self._cluster), key, [key, *tags.keys], decode)

    def nominate(
        self, client: Client, name: str, keys: Sequence[str], decode: Decode, variant: bytes = b""
    ) -> None:
        """Like :meth:`remember`, but make the copy in the background, and store it under ``name``."""

        def decode_with_ttl(replies: Sequence[Any]) -> tuple[Callable[[], Any], int | None] | None:
            *values, ttl_ms = replies
            if any(is_queued(client, key) for key in keys):
                return None
            if (decoded := decode(values)) is None or ttl_ms == -1:
                return decoded
            # A server reports an expiry only when it deletes the key, which can be later. PTTL may round up.
            return decoded[0], min(ttl_ms - 1, decoded[1] or ttl_ms)

        if not self._store.is_reserved(name):
            commands = [*(("GET", key) for key in keys), ("PTTL", keys[0])]
            copy = PendingCopy(self._store.reserve([name, *keys], variant), commands, decode_with_ttl)
            self._start_copy(client, copy, lambda: self._finish_copy(copy))


class FunctionCopies:
    """The `NearCache` interface for one read-through cache, whose copies get names of their own.

    The backend's ``get`` and an alias with another serializer decode the same keys differently.
    """

    def __init__(self, near: SharedNearCache, client: Client) -> None:
        self._near, self._client, self._prefix = near, client, f"\0{id(self)}:"
        self.drop = drop_copies

    def lookup(self, key: str, variant: bytes) -> Any:
        """Return a function's result from its local copy, or `MISSING`."""
        deserialize = self._near.lookup(self._prefix + key, variant)
        try:
            return MISSING if deserialize is MISSING else deserialize()
        except UnreadableValueError:  # the read from the server reports the error
            return MISSING

    def is_hot(self, key: str) -> bool:
        """Count a read that went to a server, and return whether to copy the result."""
        return self._near.is_hot(self._prefix + key)

    def remember(self, keys: Sequence[str], decode: Decode, *, variant: bytes) -> Any:
        """Nominate a result. Only :meth:`lookup` deserializes it, because that can run application code."""

        def defer(replies: Sequence[Any]) -> tuple[Callable[[], Any], int | None] | None:
            decoded = decode(replies)
            return None if decoded is None else (lambda: decoded[0], decoded[1])

        self._near.nominate(self._client, self._prefix + keys[0], keys, defer, variant)


class AsyncFunctionCopies(FunctionCopies):
    """The `AsyncNearCache` interface for one read-through cache."""

    async def remember(self, keys: Sequence[str], decode: Decode, *, variant: bytes) -> None:
        super().remember(keys, decode, variant=variant)
