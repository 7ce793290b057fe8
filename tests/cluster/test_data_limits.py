"""Data at each limit is backed up and restored, and a command that would exceed the limit changes nothing."""

import zlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import attrs
import pytest
from support.command_line import CommandLine
from support.limits import LIMITS

from pycluster.client import Cluster, ResponseError
from pycluster.supervisor.testing.local_cluster import LocalCluster
from pycluster.transfer.backup.sources import fetch_functions
from pycluster.transfer.search.definitions import read_definitions
from pycluster.transfer.search.steps import run_blocking

Command = tuple[Any, ...]
SCHEMA = ("SCHEMA", "field", "TAG")


@attrs.frozen
class Case:
    """The commands that reach a size, and the error of the last one above the limit.

    The limit is exceeded by one `step`. The error is formatted with the limit.
    """

    commands: Callable[[int], list[Command]]
    error: str
    step: int = 1


def library(name: str, size_bytes: int) -> Command:
    # In a manifest, each of these control characters takes six bytes.
    code = f"#!lua name={name}\nredis.register_function('{name}', function() return 1 end) --"
    return ("FUNCTION", "LOAD", code.ljust(size_bytes, "\x01"))


def index(*args: object, name: str = "index") -> Command:
    return ("FT.CREATE", name, *args)


def words(count: int) -> list[str]:
    return [f"word{number}" for number in range(count)]


def fields(count: int, kind: str) -> list[str]:
    return ["SCHEMA", *(each for word in words(count) for each in (word, kind))]


def definition(size_bytes: int, name: str = "index") -> Command:
    """Return a definition whose canonical arguments have this size, with one separator each."""
    start = ("ON", "HASH", "PREFIX", "1")
    end = ("SCORE", "1", "LANGUAGE", "english", "SCHEMA", "field", "AS", "name", "NUMERIC")
    prefix = "p" * (size_bytes - len(" ".join((*start, "", *end))) - 1)
    return index(*start, prefix, *end, name=name)


def definitions(size_bytes: int) -> list[Command]:
    """Return definitions of 64 KiB each, which leave room for the catalog's encoding."""
    return [definition((64 << 10) - 256, name) for name in words(size_bytes >> 16)]


CASES = {
    "Key": Case(lambda size: [("SET", b"k" * size, "value")], "invalid bulk length"),
    "String": Case(lambda size: [("SETRANGE", "key", size - 1, "x")], "maximum allowed size"),
    "Function libraries": Case(
        lambda size: [library("large", size - 100), library("small", 100)], "libraries .* at most {} bytes"
    ),
    "Search indexes": Case(
        lambda count: [index("PREFIX", 1, name, *SCHEMA, name=name) for name in words(count)], "{} indexes"
    ),
    "Index name": Case(lambda size: [index(*SCHEMA, name="n" * size)], "name .* at most {} bytes"),
    "Index definition": Case(lambda size: [definition(size)], "definition is limited to {} bytes"),
    "All index definitions": Case(
        definitions, "definitions together can have at most {} bytes", step=1 << 16
    ),
    "Index fields": Case(lambda count: [index(*fields(count, "NUMERIC"))], "{} fields"),
    "Index TEXT fields": Case(lambda count: [index(*fields(count, "TEXT"))], "{} TEXT fields"),
    "Index prefixes": Case(lambda count: [index("PREFIX", count, *words(count), *SCHEMA)], "PREFIX .* {}"),
    "Index stopwords": Case(
        lambda count: [index("STOPWORDS", count, *words(count), *SCHEMA)], "STOPWORDS .* {}"
    ),
    "Index synonyms": Case(
        lambda count: [index(*SCHEMA), ("FT.SYNUPDATE", "index", "group", *words(count))], "{} synonyms"
    ),
    "Index vector dimensions": Case(
        lambda count: [
            index(
                "SCHEMA", "v", "VECTOR", "FLAT", 6, "TYPE", "FLOAT32", "DIM", count, "DISTANCE_METRIC", "L2"
            )
        ],
        "DIM.*{}",
    ),
    "Vector set dimensions": Case(
        lambda count: [("VADD", "key", "VALUES", count, *range(count), "element")], "{} dimensions"
    ),
    "JSON nesting": Case(lambda depth: [("JSON.SET", "key", "$", "[" * depth + "]" * depth)], "{} levels"),
    "JSON document": Case(lambda size: [("JSON.SET", "key", "$", b'"%b"' % (b"x" * (size - 2)))], "500 MiB"),
    "Filter capacity": Case(
        lambda count: [("BF.RESERVE", "key", 0.25, count, "NONSCALING")], "capacity .*{}"
    ),
    "Sketch size": Case(lambda size: [("CMS.INITBYDIM", "key", size // 4, 1)], "256 MiB", step=4),
    "Sketch depth": Case(lambda depth: [("CMS.INITBYDIM", "key", 8, depth)], "depth, the limit is {}"),
    "Top-k items": Case(lambda count: [("TOPK.RESERVE", "key", count)], "k, the limit is {}"),
    "T-digest compression": Case(
        lambda size: [("TDIGEST.CREATE", "key", "COMPRESSION", size)], "compression .* at most {}"
    ),
}
CHEAP_CASES = ("Index name", "JSON nesting")


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=1, replicas=0) as cluster:
        yield cluster


@pytest.fixture
def client(cluster: LocalCluster) -> Iterator[Any]:
    with Cluster.from_url(cluster.url, timeout_s=120) as client:
        yield client
        clear(client)


def clear(client: Any) -> None:
    for name in client.execute("FT._LIST"):
        client.execute("FT.DROPINDEX", name)
    client.execute("FUNCTION", "FLUSH")
    client.flushall()


def contents(client: Any) -> list[object]:
    found = run_blocking(client, read_definitions())
    parts = [each for key in client.keys("*") for each in (key, client.execute("DUMP", key))]
    parts += [*(code.encode() for code in fetch_functions(client).values()), repr(found.indexes).encode()]
    # Checksums keep a failure's message short.
    return [*map(zlib.crc32, parts), found.synonyms]


@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    "name",
    [
        name
        if name in CHEAP_CASES
        else pytest.param(name, marks=pytest.mark.extended("a backup and a restore"))
        for name in CASES
    ],
)
def test_data_at_its_limit_is_restored(cluster: LocalCluster, client: Any, tmp_path: Path, name: str) -> None:
    case, limit, command_line = CASES[name], LIMITS[name], CommandLine(cluster.directory)
    *accepted, refused = case.commands(limit + case.step)
    for command in accepted:
        client.execute(*command)
    before = contents(client)
    with pytest.raises(ResponseError, match=case.error.format(limit)):
        client.execute(*refused)
    assert contents(client) == before
    del refused

    clear(client)
    for command in case.commands(limit):
        client.execute(*command)
    saved = contents(client)
    command_line.succeed("backup", str(tmp_path / "backup"))
    clear(client)
    assert contents(client) != saved
    command_line.succeed("restore", str(tmp_path / "backup"))
    assert contents(client) == saved
