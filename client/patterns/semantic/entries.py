"""The steps of a semantic cache. Each entry is a hash, and a vector index finds the nearest prompt.

The hash has the fields ``prompt``, ``value``, ``embedding:DIMENSIONS`` and ``labels``. The labels are
digests of the cache's name, the namespace and the tags, so arbitrary text needs no escaping in a query.

Entries are deleted through the index, so the index must accept every entry. It would reject a vector of
another size, which is why the size is part of the field's name: such an entry is indexed without its vector.

While a value is being computed, its key holds a *claim*: a hash with only ``labels`` and a ``claim`` token.
Lookups do not match a claim, but deletions do, and the value is stored only if its claim still exists.
"""

import hashlib
import logging
import math
import struct
from collections.abc import Awaitable, Callable, Iterable
from itertools import pairwise
from typing import Any, Final, Literal

import attrs

from pycluster.client.commands.search import SearchCommands
from pycluster.client.commands.search_results import SearchResult
from pycluster.client.commands.search_schema import TagField, VectorField, pack_vector
from pycluster.client.errors import ClusterError, ResponseError, UsageError, raise_first_error
from pycluster.client.key_names import describe_key
from pycluster.client.patterns.errors import UnreadableValueError
from pycluster.client.patterns.steps.scripts import Script
from pycluster.client.patterns.steps.steps import Send, SendAll, Sleep, Steps, read_request, write_request
from pycluster.client.patterns.values.serializers import Codec
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Request
from pycluster.runtime import clock

log: Final = logging.getLogger(__name__)

type Embedder = Callable[[str], Iterable[float]]
type AsyncEmbedder = Callable[[str], Awaitable[Iterable[float]] | Iterable[float]]
type Algorithm = Literal["FLAT", "HNSW"]

DELETE_BATCH_KEYS: Final = 1_000
BACKFILL_POLL_MS: Final = 50
CLAIM_TTL_MS: Final = 3_600_000
"""A value that takes longer than this to compute is not stored."""

# Concurrent callers share a claim, so that the first result is stored.
_CLAIM: Final = Script(
    """local token, labels, value = unpack(redis.call('HMGET', KEYS[1], 'claim', 'labels', 'value'))
if value or not token or labels ~= ARGV[2] then
  token = ARGV[1]
  redis.call('HSET', KEYS[1], 'claim', token, 'labels', ARGV[2])
  for _, field in ipairs(redis.call('HKEYS', KEYS[1])) do
    if field ~= 'claim' and field ~= 'labels' then redis.call('HDEL', KEYS[1], field) end
  end
end
redis.call('PEXPIRE', KEYS[1], ARGV[3])
return token""",
)
_IS_CLAIMED: Final = """local function is_claimed(token)
  return redis.call('HGET', KEYS[1], 'claim') == token and redis.call('HEXISTS', KEYS[1], 'value') == 0
end
"""
_STORE: Final = Script(
    _IS_CLAIMED
    + """if ARGV[7] ~= '' and not is_claimed(ARGV[7]) then return end
redis.call('HSET', KEYS[1], 'prompt', ARGV[1], 'value', ARGV[2], ARGV[6], ARGV[3], 'labels', ARGV[4])
redis.call('HDEL', KEYS[1], 'claim')
redis.call('PEXPIRE', KEYS[1], ARGV[5])""",
    repeatable=True,
)
_RELEASE: Final = Script(
    _IS_CLAIMED + "if is_claimed(ARGV[1]) then redis.call('UNLINK', KEYS[1]) end", repeatable=True
)


@attrs.frozen
class SemanticHit:
    """A cached entry that matches a prompt.

    Attributes:
        value: The cached value.
        prompt: The prompt that the value was stored for.
        distance: The cosine distance between the two prompts, from 0 (same direction) to 2 (opposite).
    """

    value: Any
    prompt: str
    distance: float


def pack_embedding(embedding: Iterable[float]) -> bytes:
    """Encode an embedding with length 1, so that the server's FLOAT32 arithmetic cannot overflow.

    Raises:
        UsageError: The embedding has no cosine distance to other embeddings.
    """
    vector = pack_vector(embedding)
    numbers = struct.unpack(f"<{_dimensions(vector)}f", vector)
    if not 0 < (length := math.hypot(*numbers)) < math.inf:
        raise UsageError("the embedding function must return finite numbers that are not all zero")
    return pack_vector([number / length for number in numbers])


def _dimensions(vector: bytes) -> int:
    return len(vector) // 4


def _vector_field(vector: bytes) -> str:
    return f"embedding:{_dimensions(vector)}"


def check_threshold(threshold: float) -> float:
    """Return a valid distance threshold, or raise ``UsageError``."""
    if not 0 <= threshold <= 2:
        raise UsageError(f"distance_threshold must be a cosine distance from 0 to 2, got {threshold}")
    return threshold


class SemanticEntries:
    """Reads and writes the entries of one semantic cache.

    Attributes:
        index_name: The name of the search index. The keys start with this name and a colon.
    """

    def __init__(self, name: str, codec: Codec, algorithm: Algorithm) -> None:
        if algorithm not in ("FLAT", "HNSW"):
            raise UsageError(f"invalid algorithm {algorithm!r}; expected FLAT or HNSW")
        self.index_name = f"semantic:{name}"
        self._codec, self._algorithm = codec, algorithm
        self._index = SearchCommands[bytes]()
        self._index.index_name = self.index_name
        self._name = name
        self._checked_dimensions: int | None = None

    def key(self, prompt: str, namespace: str) -> str:
        """Return the key of the entry for exactly this prompt."""
        _check_text("namespace", namespace)
        return f"{self.index_name}:{self.label('prompt', namespace, prompt)}"

    def label(self, kind: Literal["cache", "namespace", "tag", "prompt"], *texts: str) -> str:
        """Return a digest of ``texts``. It includes the cache's name, because key prefixes can overlap."""
        digest = hashlib.blake2b(digest_size=16)
        for text in (self.index_name, kind, *texts):
            _check_text(kind, text)
            data = text.encode("utf-8", "surrogatepass")
            digest.update(b"%d:%b" % (len(data), data))
        return digest.hexdigest()

    def labels(self, namespace: str, tags: Iterable[str]) -> str:
        """Return the ``labels`` field of an entry."""
        if isinstance(tags, str):
            raise UsageError(f"tags must be a list of strings: use [{tags!r}]")
        if not isinstance(tags, Iterable):
            raise UsageError(f"tags must be a list of strings, got {type(tags).__name__}")
        tag_labels = [self.label("tag", tag) for tag in tags]
        return ",".join([self.label("cache"), self.label("namespace", namespace), *tag_labels])

    def find_exact(self, key: str, prompt: str) -> Steps[SemanticHit | None]:
        """Return the entry for an identical prompt, which needs no embedding."""
        stored = yield Send(read_request("HGET", key, "value"))
        return self._hit(stored, prompt, 0.0)

    def find_nearest(self, vector: bytes, namespace: str, threshold: float) -> Steps[SemanticHit | None]:
        """Return the nearest entry within ``threshold``. Creates the index if it is missing."""
        query = f"(@labels:{{{self.label('namespace', namespace)}}})=>[KNN 1 @embedding $vector AS distance]"
        search = self._index.search(
            query, {"vector": vector}, return_fields=("prompt", "value", "distance"), limit=1
        )
        search.binary = True
        result: SearchResult[bytes]
        try:
            result = yield _send_to_primary(search)
        except ResponseError as exc:
            if not is_missing_index(exc) and "blob size" not in exc.message:
                raise
            yield from self._ensure_index(vector)
            result = yield _send_to_primary(search)
        for document in result.docs:
            # An entry that expires during the query has no fields.
            if "value" in document.fields and (distance := float(document["distance"])) <= threshold:
                prompt = document["prompt"].decode("utf-8", "surrogateescape")
                return self._hit(document["value"], prompt, max(distance, 0.0))
        return None

    def _hit(self, stored: bytes | None, prompt: str, distance: float) -> SemanticHit | None:
        if not stored:
            return None
        try:
            return SemanticHit(self._codec.loads(stored[0], stored[1:]), prompt, distance)
        except UnreadableValueError as exc:
            log.warning("ignoring an unreadable entry of %s: %s", self.index_name, exc)
            return None

    def claim(self, key: str, labels: str) -> Steps[bytes]:
        """Store a claim for a value that is about to be computed, and return its token."""
        token: bytes = yield from _CLAIM.call([key], clock.new_token(), labels, CLAIM_TTL_MS)
        return token

    def release(self, key: str, claim: bytes) -> Steps[None]:
        """Delete a claim whose value will not be stored. Runs even after a cancellation."""
        try:
            yield from _RELEASE.call([key], claim, cleanup=True)
        except ClusterError as exc:
            log.warning("failed to delete the claim %s, which expires later: %s", describe_key(key), exc)

    def store(
        self, key: str, prompt: str, value: Any, vector: bytes, labels: str, ttl_ms: int, claim: bytes = b""
    ) -> Steps[None]:
        """Write an entry and its TTL atomically, unless ``claim`` is given and has been deleted or replaced.

        Raises ``SerializationError``.
        """
        code, payload = self._codec.dumps(value)
        yield from _STORE.call(
            [key], prompt, bytes([code]) + payload, vector, labels, ttl_ms, _vector_field(vector), claim
        )

    def check_dimensions(self, vector: bytes) -> Steps[None]:
        """Raise ``UsageError`` if the index has another vector size. A successful check is cached."""
        if _dimensions(vector) != self._checked_dimensions:
            yield from self._ensure_index(vector)

    def _ensure_index(self, vector: bytes) -> Steps[None]:
        """Create the index if it is missing. Raises ``UsageError`` if it has another vector size."""
        self._checked_dimensions = None
        try:
            info = yield Send(self._index.info())
        except ResponseError as exc:
            if not is_missing_index(exc):
                raise
            yield from self.create_index(vector)
            info = yield Send(self._index.info())  # another client may have created the index first
        actual, expected = _dimensions(vector), _index_dimensions(info)
        if expected not in (None, actual):
            raise UsageError(
                f"the semantic cache {self._name!r} holds embeddings of {expected} dimensions, but `embed` "
                f"returned {actual}: use a new cache name for a new embedding model, or call clear() and "
                f"drop the index {self.index_name!r}"
            )
        self._checked_dimensions = actual

    def create_index(self, vector: bytes) -> Steps[None]:
        """Create the index for vectors of this size, unless it exists."""
        attributes: dict[str, str | int] = {
            "TYPE": "FLOAT32",
            "DIM": _dimensions(vector),
            "DISTANCE_METRIC": "COSINE",
        }
        embedding = VectorField(_vector_field(vector), self._algorithm, attributes, as_name="embedding")
        create = self._index.create_index([TagField("labels"), embedding], prefix=f"{self.index_name}:")
        create.access = Access.IDEMPOTENT  # an existing index is not an error here
        try:
            yield Send(create)
        except ResponseError as exc:
            if "already exists" not in exc.message.lower():
                raise

    def delete_labelled(self, labels: Iterable[str]) -> Steps[int | None]:
        """Delete the entries that have one of the labels. Returns their number, or None without an index."""
        query = f"@labels:{{{'|'.join(labels)}}}"
        deleted = 0
        try:
            # During a backfill, a query can miss existing entries.
            while float((yield _send_to_primary(self._index.info()))["indexing"]):
                yield Sleep(BACKFILL_POLL_MS)
            while True:
                page = yield _send_to_primary(
                    self._index.search(query, return_fields=(), limit=DELETE_BATCH_KEYS)
                )
                replies = yield SendAll([write_request("UNLINK", match.id) for match in page.docs])
                deleted += sum(raise_first_error(replies))
                if page.total <= DELETE_BATCH_KEYS:
                    return deleted
        except ResponseError as exc:
            if not is_missing_index(exc):
                raise
            return None


def _send_to_primary(query: Request[Any]) -> Send:
    """Ignore the client's read preference, because a replica may lack a deletion or a new entry."""
    query.access = Access.IDEMPOTENT
    return Send(query)


def _check_text(role: str, text: object) -> None:
    if not isinstance(text, str):
        raise UsageError(f"a {role} must be a str, got {type(text).__name__}")


def _index_dimensions(info: dict[str, Any]) -> int | None:
    """Return the vector size in a reply of FT.INFO, or None if the server does not report it."""
    for attribute in info.get("attributes", ()):
        for name, value in attribute.items() if isinstance(attribute, dict) else pairwise(attribute):
            if name == "dim":
                return int(value)
    return None


def is_missing_index(error: ResponseError) -> bool:
    """Return whether an error reply means that the index does not exist. The text depends on the server."""
    message = error.message.lower()
    return any(text in message for text in ("no such index", "unknown index name", "index not found"))
