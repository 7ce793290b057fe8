# Generated from async_changes.py by scripts/generate blocking. Do not edit.
"""Cache-aside invalidation: removes changed values from the cache only after the database commit.

If they were removed before the commit, a reader could immediately cache the old row again. After the commit,
if an in-progress load has read the old row, its result is not stored (see
:mod:`~pycluster.client.patterns.cache.loading.read_through`).
"""

from typing import Any, Final, Self

from pycluster.client.errors import ClusterError
from pycluster.client.patterns.cache.cache import Cache
from pycluster.client.patterns.errors import StaleCacheError


class _ChangeSet:
    """The keys and tags that a transaction affects."""

    def __init__(self) -> None:
        self._keys: Final[dict[str, None]] = {}
        self._tags: Final[dict[str, None]] = {}

    def delete(self, *keys: str) -> None:
        """Delete these keys after the commit."""
        self._keys.update(dict.fromkeys(keys))

    def invalidate(self, *tags: str) -> None:
        """Invalidate these tags after the commit."""
        self._tags.update(dict.fromkeys(tags))

    def forget(self) -> None:
        """Discard the recorded keys and tags, for example after a rollback."""
        self._keys.clear()
        self._tags.clear()


class Changes(_ChangeSet):
    """Records the keys and tags that a database transaction affects, and invalidates them after the commit.

    Run the transaction inside the ``with`` block. If an exception rolls it back, the cache is left
    unchanged::

        with Changes(cache) as changes, database.begin() as transaction:
            transaction.execute(...)
            changes.delete("user:7")

    Or pass :meth:`apply` to a hook that runs after a commit: ``transaction.on_commit(changes.apply)``.

    Args:
        cache: The cache that holds the values.
    """

    def __init__(self, cache: Cache) -> None:
        super().__init__()
        self._cache = cache

    def apply(self, *_: Any) -> None:
        """Delete the recorded keys and invalidate the recorded tags. Call this after the commit.

        Raises:
            StaleCacheError: the cache could not be updated and may serve stale values until they expire.
        """
        keys, tags = list(self._keys), list(self._tags)
        try:
            if keys:
                self._cache.delete(*keys)
            if tags:
                self._cache.invalidate(*tags)
        except ClusterError as exc:
            raise StaleCacheError([*keys, *tags], exc) from exc
        self.forget()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        if error is None:
            self.apply()
