"""The kinds of keys that fill a cache. Requests are encoded in advance, so that writing them is cheap."""

import functools
import json
import random
import struct
from collections.abc import Callable, Iterator
from typing import NamedTuple

from pycluster.bench.wire import encode

Command = tuple[str | bytes | int, ...]
Commands = Callable[[random.Random, bytes], list[Command]]
"""Returns the commands that create the given key."""

TEXT_BYTES = 4 << 20
TEMPLATE_BYTES_MAX, TEMPLATE_COUNT_MAX = 8 << 20, 2_048
ARGS_PER_COMMAND_MAX = 1_000
VECTOR_DIMENSIONS = 256
_NUMBER_PLACEHOLDER = b"@" * 9


class Content(NamedTuple):
    """A kind of key. `setup` runs once before the first key is written."""

    commands: Commands
    setup: tuple[tuple[str, ...], ...] = ()


class Request(NamedTuple):
    """The encoded commands that create one key."""

    key: bytes
    data: bytes
    reply_count: int


def key_name(kind: str, number: int | None) -> bytes:
    """Return the name of a key, or its placeholder. All names of one kind have the same length."""
    return b"%s:%s" % (kind.encode(), _NUMBER_PLACEHOLDER if number is None else b"%09d" % number)


def requests(kind: str, first_number: int = 0) -> Iterator[Request]:
    """Yield an endless, reproducible series of requests for new keys of a kind in `CONTENTS`."""
    rng, templates = random.Random(first_number), _templates(kind)
    for number in range(first_number, 10 ** len(_NUMBER_PLACEHOLDER)):
        key, parts = key_name(kind, number), rng.choice(templates)
        yield Request(key, key.join(parts), len(parts) - 1)


def command_names(kind: str) -> set[str]:
    """Return the commands that a server needs for a kind."""
    content = CONTENTS[kind]
    return {str(command[0]) for command in (*content.setup, *content.commands(random.Random(0), b"key"))}


@functools.cache
def _templates(kind: str) -> list[list[bytes]]:
    """Return encoded requests, each split at its key, which every command names once."""
    rng, key = random.Random(kind), key_name(kind, None)
    templates: list[list[bytes]] = []
    total_bytes = 0
    while total_bytes < TEMPLATE_BYTES_MAX and len(templates) < TEMPLATE_COUNT_MAX:
        data = b"".join(map(encode, CONTENTS[kind].commands(rng, key)))
        templates.append(data.split(key))
        total_bytes += len(data)
    return templates


@functools.cache
def _corpus() -> bytes:
    """Return JSON records, which `value-compression` shrinks to about half."""
    rng = random.Random(0)
    words = [rng.randbytes(4).hex() for _ in range(500)]
    records = (
        f'{{"customer_id": {rng.randrange(10**6)}, "status": "delivered", "currency": "EUR", '
        f'"description": "{" ".join(rng.choices(words, k=4))}"}} '
        for _ in range(TEXT_BYTES // 100)
    )
    return "".join(records).encode()[:TEXT_BYTES]


def _around(rng: random.Random, mean: int) -> int:
    return rng.randint(mean - mean // 2, mean + mean // 2)


def _text(rng: random.Random, mean_bytes: int) -> bytes:
    length = _around(rng, mean_bytes)
    start = rng.randrange(TEXT_BYTES - length)
    return _corpus()[start : start + length]


def _strings(mean_bytes: int) -> Content:
    return Content(lambda rng, key: [("SET", key, _text(rng, mean_bytes))])


def _collections(name: str, mean_count: int, element: Callable[[int, bytes], Command]) -> Content:
    """Return collections of 100-byte elements, or 40-byte ones if the compact encodings can hold them."""

    def commands(rng: random.Random, key: bytes) -> list[Command]:
        count, mean_bytes = _around(rng, mean_count), 40 if mean_count < 50 else 100
        args = [arg for index in range(count) for arg in element(index, _text(rng, mean_bytes))]
        starts = range(0, len(args), ARGS_PER_COMMAND_MAX)
        return [(name, key, *args[start : start + ARGS_PER_COMMAND_MAX]) for start in starts]

    return Content(commands)


def _streams(mean_count: int) -> Content:
    return Content(
        lambda rng, key: [
            ("XADD", key, "*", "event", _text(rng, 400)) for _ in range(_around(rng, mean_count))
        ]
    )


def _document(rng: random.Random, key: bytes) -> list[Command]:
    items = [{"id": index, "text": _text(rng, 100).decode()} for index in range(_around(rng, 20))]
    return [("JSON.SET", key, "$", json.dumps({"items": items}))]


def _bloom_filter(rng: random.Random, key: bytes) -> list[Command]:
    # Enough items to touch every page of the filter.
    return [("BF.RESERVE", key, "0.01", _around(rng, 10_000)), ("BF.MADD", key, *range(10))]


def _vector_set(rng: random.Random, key: bytes) -> list[Command]:
    vectors = (
        struct.pack(f"<{VECTOR_DIMENSIONS}f", *(rng.random() for _ in range(VECTOR_DIMENSIONS)))
        for _ in range(_around(rng, 10))
    )
    return [("VADD", key, "FP32", vector, index, "NOQUANT") for index, vector in enumerate(vectors)]


def _indexed_hash(rng: random.Random, key: bytes) -> list[Command]:
    fields: Command = ("title", _text(rng, 100), "tag", rng.randrange(100), "price", rng.randrange(10_000))
    return [("HSET", key, *fields, "body", _text(rng, 1_500))]


_ELEMENTS: dict[str, tuple[str, Callable[[int, bytes], Command]]] = {
    "hashes": ("HSET", lambda index, text: (f"field{index}", text)),
    "lists": ("RPUSH", lambda _index, text: (text,)),
    "sets": ("SADD", lambda _index, text: (text,)),
    "sorted-sets": ("ZADD", lambda index, text: (index, text)),
}
_CREATE_INDEX = "FT.CREATE items PREFIX 1 indexed-hashes: SCHEMA title TEXT tag TAG price NUMERIC"

CONTENTS: dict[str, Content] = {
    "100b": _strings(100),
    "1.5kb": _strings(1_500),
    "4kb": _strings(4_000),
    "20kb": _strings(20_000),
    "80kb": _strings(80_000),
    "1mb": _strings(1_000_000),
    **{kind: _collections(name, 30, element) for kind, (name, element) in _ELEMENTS.items()},
    **{f"large-{kind}": _collections(name, 3_000, element) for kind, (name, element) in _ELEMENTS.items()},
    "streams": _streams(20),
    "large-streams": _streams(1_000),
    "json": Content(_document),
    "bloom-filters": Content(_bloom_filter),
    "vector-sets": Content(_vector_set),
    "indexed-hashes": Content(_indexed_hash, setup=(tuple(_CREATE_INDEX.split()),)),
}
"""A size names strings. Each length and each number of elements varies by half of its mean."""
