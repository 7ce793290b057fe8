# Generated from async_semantic_cache.py by scripts/generate blocking. Do not edit.
"""The blocking semantic cache."""

from collections.abc import Callable, Iterable
from typing import Any

from pycluster.client.cluster import Cluster
from pycluster.client.patterns.cache.counts import CacheCounters
from pycluster.client.patterns.drivers.blocking_driver import BlockingDriver
from pycluster.client.patterns.semantic.entries import (
    Algorithm,
    Embedder,
    SemanticEntries,
    SemanticHit,
    check_threshold,
    pack_embedding,
)
from pycluster.client.patterns.steps.durations import Duration, to_milliseconds
from pycluster.client.patterns.steps.outages import OutagePolicy
from pycluster.client.patterns.steps.steps import Steps
from pycluster.client.patterns.values.serializers import JSON, Codec, Serializer, resolve_serializer


class SemanticCache:
    """A cache that also returns the value of a similar prompt. Threads can share an instance.

    The search index is created on first use, and again if it has disappeared, as after FLUSHALL.

    Args:
        cluster: The client to use.
        name: The cache's name. Use a new name for a new embedding model.
        embed: Converts a prompt to a vector, which may be any iterable of numbers.
        ttl: How long an entry is kept, in seconds or as a timedelta.
        distance_threshold: The largest cosine distance that counts as a hit.
        serializer: Converts values to bytes, as for the other caches.
        algorithm: "FLAT" for an exact scan, or "HNSW" for an approximate search of many entries.

    Attributes:
        counts: Hit and miss counters for this process.
    """

    def __init__(
        self,
        cluster: Cluster[Any],
        name: str,
        embed: Embedder,
        *,
        ttl: Duration,
        distance_threshold: float = 0.1,
        serializer: Serializer | str = JSON,
        algorithm: Algorithm = "FLAT",
    ) -> None:
        self._driver, self._embed = BlockingDriver(cluster), embed
        self._entries = SemanticEntries(name, Codec(resolve_serializer(serializer)), algorithm)
        self._ttl_ms = to_milliseconds(ttl, "ttl")
        self._threshold = check_threshold(distance_threshold)
        self._outage = OutagePolicy.from_mode(cluster, "allow")
        self.counts = CacheCounters()

    def get_or_compute[R](
        self,
        prompt: str,
        compute: Callable[[], R],
        *,
        namespace: str = "",
        tags: Iterable[str] = (),
        ttl: Duration | None = None,
        distance_threshold: float | None = None,
    ) -> R:
        """Return the value of the nearest prompt. On a miss, call ``compute`` and store its result.

        The result is returned without being stored during an outage, or if its entry is deleted or
        invalidated while ``compute`` runs. See :meth:`get` and :meth:`set` for the arguments.
        """
        labels, ttl_ms = self._entries.labels(namespace, tags), self._resolve_ttl_ms(ttl)
        key = self._entries.key(prompt, namespace)
        hit, vector = self._look_up(key, prompt, namespace, distance_threshold)
        if hit is not None:
            cached: R = hit.value
            return cached
        claim = self._run_unless_outage(key, self._entries.claim(key, labels))
        try:
            computed: Any = compute()
            value: R = computed
            if claim is not None:
                steps = self._entries.store(key, prompt, value, vector, labels, ttl_ms, claim)
                self._run_unless_outage(key, steps)
        except BaseException:
            if claim is not None:
                self._driver.run(self._entries.release(key, claim))
            raise
        return value

    def get(
        self, prompt: str, *, namespace: str = "", distance_threshold: float | None = None
    ) -> SemanticHit | None:
        """Return the nearest entry within the threshold, or None on a miss or during an outage.

        Args:
            prompt: The text to look up. An identical prompt is found without calling ``embed``.
            namespace: Only entries of this namespace match.
            distance_threshold: Overrides the cache's threshold.
        """
        key = self._entries.key(prompt, namespace)
        hit, _vector = self._look_up(key, prompt, namespace, distance_threshold)
        return hit

    def set(
        self,
        prompt: str,
        value: Any,
        *,
        namespace: str = "",
        tags: Iterable[str] = (),
        ttl: Duration | None = None,
    ) -> None:
        """Store the value for a prompt. Raises SerializationError if it cannot be serialized.

        Args:
            prompt: The text that the value answers.
            value: Any value that the serializer supports.
            namespace: Separates entries that must never answer each other, such as those of two tenants.
            tags: Names for :meth:`invalidate`.
            ttl: Overrides the cache's TTL.
        """
        labels, ttl_ms = self._entries.labels(namespace, tags), self._resolve_ttl_ms(ttl)
        key, vector = self._entries.key(prompt, namespace), self._vector_of(prompt)
        self._driver.run(self._entries.check_dimensions(vector))
        self._driver.run(self._entries.store(key, prompt, value, vector, labels, ttl_ms))

    def delete(self, prompt: str, *, namespace: str = "") -> bool:
        """Delete the entry for exactly this prompt, and return whether it existed."""
        return bool(self._driver.client.unlink(self._entries.key(prompt, namespace)))

    def invalidate(self, *tags: str) -> int:
        """Delete the entries that have one of the tags, in all namespaces, and return their number."""
        return self._delete_labelled([self._entries.label("tag", tag) for tag in tags]) if tags else 0

    def clear(self, namespace: str | None = None) -> int:
        """Delete the entries of one namespace, or all entries, and return their number."""
        label = self._entries.label
        return self._delete_labelled([label("cache") if namespace is None else label("namespace", namespace)])

    def _look_up(
        self, key: str, prompt: str, namespace: str, threshold: float | None
    ) -> tuple[SemanticHit | None, bytes]:
        """Return the hit, if any, and the prompt's vector. The vector is empty after an exact hit."""
        threshold = self._threshold if threshold is None else check_threshold(threshold)
        hit, vector = self._run_unless_outage(key, self._entries.find_exact(key, prompt)), b""
        if hit is None:
            vector = self._vector_of(prompt)
            hit = self._run_unless_outage(key, self._entries.find_nearest(vector, namespace, threshold))
        self.counts.hits += hit is not None
        self.counts.misses += hit is None
        return hit, vector

    def _delete_labelled(self, labels: list[str]) -> int:
        # Entries can exist without the index. Creating the index requires the size of an embedding.
        while (deleted := self._driver.run(self._entries.delete_labelled(labels))) is None:
            self._driver.run(self._entries.create_index(self._vector_of(self._entries.index_name)))
        return deleted

    def _vector_of(self, prompt: str) -> bytes:
        embedding = self._embed(prompt)
        return pack_embedding(embedding)

    def _run_unless_outage[R](self, key: str, steps: Steps[R | None]) -> R | None:
        return self._driver.run(self._outage.run_with_fallback(key, steps, lambda _allowed: None))

    def _resolve_ttl_ms(self, ttl: Duration | None) -> int:
        return self._ttl_ms if ttl is None else to_milliseconds(ttl, "ttl")
