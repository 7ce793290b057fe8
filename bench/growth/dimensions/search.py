"""The number of search indexes, and the size of each part of a definition."""

from collections.abc import Sequence
from functools import partial

from pycluster.bench.growth.cases import Command, Containing, Dimension, Operation, Scenario
from pycluster.bench.growth.dimensions.common import (
    IDLE,
    INFO,
    ORDINARY,
    STATUS,
    administrative,
    at_ports,
    whole,
)
from pycluster.bench.growth.dimensions.values import random_vector

DOCUMENT = "{t}doc:1"
CREATE = "FT.CREATE main PREFIX 1 {t}doc: SCHEMA title TEXT"
CREATE_AND_DROP = administrative(
    "create and drop an index",
    ("FT.CREATE new PREFIX 1 new: SKIPINITIALSCAN SCHEMA title TEXT", "OK"),
    ("FT.DROPINDEX new", "OK"),
)


def _scenario(definitions: Sequence[Command], *operations: Operation, index: str = "main") -> Scenario:
    """Return a scenario in which ``index`` covers the field ``title`` of `DOCUMENT`."""
    return Scenario(
        data=lambda: [*definitions, f"HSET {DOCUMENT} title hello"],
        operations=[
            *ORDINARY,
            at_ports("write an unindexed hash", ("HSET {t}other title hello", 1), ("DEL {t}other", 1)),
            at_ports("add and delete a document", ("HSET {t}doc:new title world", 1), ("DEL {t}doc:new", 1)),
            at_ports("query", (f"FT.SEARCH {index} hello", DOCUMENT)),
            CREATE_AND_DROP,
            *operations,
        ],
    )


def _words(template: str, size: int) -> str:
    return " ".join(template.format(index) for index in range(size))


def _indexes(size: int) -> Scenario:
    others = [f"FT.CREATE i{index} PREFIX 1 p{index}: SCHEMA title TEXT" for index in range(size)]
    alias = administrative(
        "add and delete an alias", ("FT.ALIASADD new main", "OK"), ("FT.ALIASDEL new", "OK")
    )
    return _scenario([CREATE, *others], alias, whole("FT._LIST", ("FT._LIST", "main")), INFO, IDLE, STATUS)


def _documents(size: int) -> Scenario:
    documents = [
        f"HSET {{t}}doc:n{index} title word{index} price {index} color c{index}" for index in range(size)
    ]
    return _scenario(
        [f"{CREATE} price NUMERIC color TAG", *documents],
        at_ports("query a tag", ("FT.SEARCH main @color:{c7}", "{t}doc:n7")),
        at_ports("query a short range", (("FT.SEARCH", "main", "@price:[7 9]"), "{t}doc:n7")),
        administrative("FT.INFO", ("FT.INFO main", "num_docs")),
    )


def _name(size: int) -> Scenario:
    return _scenario([CREATE.replace("main", "n" * size)], index="n" * size)


def _definition_bytes(size: int) -> Scenario:
    fields = _words("f{}" + "x" * (size // 100) + " TAG", 100)
    others = [f"FT.CREATE i{index} PREFIX 1 p{index}: SCHEMA {fields}" for index in range(4)]
    return _scenario([CREATE, *others], IDLE)


def _prefixes(size: int) -> Scenario:
    return _scenario([f"FT.CREATE main PREFIX {size + 1} {_words('p{}:', size)} {{t}}doc: SCHEMA title TEXT"])


def _stopwords(size: int) -> Scenario:
    return _scenario([CREATE.replace("SCHEMA", f"STOPWORDS {size} {_words('stop{}', size)} SCHEMA")])


def _synonyms(size: int) -> Scenario:
    groups = [f"FT.SYNUPDATE main g{group} {_words(f'g{group}w{{}}', 100)}" for group in range(size // 100)]
    return _scenario([CREATE, *groups], administrative("update a group", ("FT.SYNUPDATE main g0 g0w0", "OK")))


def _vector_dimensions(size: int) -> Scenario:
    def write(index: int) -> Command:
        return ("HSET", f"{{t}}doc:v{index}", "v", random_vector(size, index))

    query = ("FT.SEARCH", "main", "*=>[KNN 3 @v $q]", "NOCONTENT", "PARAMS", 2, "q", random_vector(size, 1))
    return _scenario(
        [f"{CREATE} v VECTOR HNSW 6 TYPE FLOAT32 DIM {size} DISTANCE_METRIC L2", *map(write, range(50))],
        whole("add and delete a vector", (write(50), 1), ("DEL {t}doc:v50", 1)),
        whole("nearest neighbours", ((*query, "DIALECT", 2), Containing("doc:v"))),
    )


def _fields(kind: str, size: int) -> Scenario:
    return _scenario([f"{CREATE} {_words('f{} ' + kind, size)}"])


# Valkey lacks search, and so does conda-forge's build of Redis.
_dimension = partial(Dimension, peer=None)
DIMENSIONS = (
    _dimension("search-indexes", 10, 1_000, _indexes, ["Search indexes"]),
    _dimension("search-documents", 200, 20_000, _documents),
    _dimension("search-name", 10, 1_000, _name, ["Index name"]),
    _dimension(
        "search-bytes", 4_000, 400_000, _definition_bytes, ["Index definition", "All index definitions"]
    ),
    _dimension("search-fields", 10, 1_000, partial(_fields, "TAG"), ["Index fields"]),
    _dimension("search-text-fields", 2, 127, partial(_fields, "TEXT"), ["Index TEXT fields"]),
    _dimension("search-prefixes", 10, 1_000, _prefixes, ["Index prefixes"]),
    _dimension("search-stopwords", 10, 1_000, _stopwords, ["Index stopwords"]),
    _dimension("search-synonyms", 200, 20_000, _synonyms, ["Index synonyms"]),
    _dimension("search-vector-dimensions", 40, 4_000, _vector_dimensions, ["Index vector dimensions"]),
)
