"""Populate a server with data before a benchmark."""

import contextlib
import itertools
import re
from collections.abc import Iterator

from pycluster.bench import _loadgen
from pycluster.bench.definitions.kinds.durability import Dataset
from pycluster.bench.definitions.kinds.loads import Command
from pycluster.bench.errors import BenchError
from pycluster.bench.wire import Connection, encode

FILL_CONNECTIONS = 4
FILL_PIPELINE = 64
COMMANDS_PER_BATCH = 500
FIELD_BYTES, FIELD_VALUE_BYTES = 7, 16
INDEX_DIGITS = 11
FIELDS, MEMBERS = 10, 100
MEMBER_BYTES, SCORE_BYTES = 16, 8


def fill(
    port: int,
    *,
    keys: int,
    key_size: int = 16,
    value_size: int,
    expire_s: int | None = None,
    cluster: bool = False,
    may_overflow: bool = False,
) -> None:
    """Write every string key once. With ``cluster``, the keys are spread over the node's entire cluster.

    Raises:
        BenchError: A write failed, except for an `OOM` error if ``may_overflow`` is true.
    """
    report = _loadgen.run(
        "127.0.0.1",
        port,
        ops=keys,
        keys=keys,
        key_size=key_size,
        value_size=value_size,
        expire_s=expire_s,
        reads=0,
        writes=1,
        distribution="sequential",
        connections=FILL_CONNECTIONS,
        pipeline=FILL_PIPELINE,
        cluster=cluster,
    )
    if report["ops_done"] + (report["errors"].get("OOM", 0) if may_overflow else 0) != keys:
        raise BenchError(
            f"the initial fill wrote only {report['ops_done']} of {keys} keys: {report['errors']}"
        )


def fill_dataset(port: int, dataset: Dataset, *, quick: bool) -> int:
    """Load ``dataset`` into a server and return the total bytes of its keys, fields, members and values.

    Raises:
        BenchError: A write failed, except for an `OOM` error if ``may_overflow`` is true.
    """
    divisor = dataset.shrink_quick if quick else 1
    small, large = dataset.strings_100 // divisor, dataset.strings_1k // divisor
    fill(port, keys=small, key_size=16, value_size=100)
    fill(port, keys=large, key_size=24, value_size=1_024)
    hashes, sorted_sets = dataset.hashes // divisor, dataset.sorted_sets // divisor
    with contextlib.closing(Connection(port)) as connection:
        commands, in_flight = _collection_commands(hashes, sorted_sets), 0
        # Keep one batch in flight, so that the next one is built while the server is busy.
        while batch := list(itertools.islice(commands, COMMANDS_PER_BATCH)):
            connection.send(b"".join(batch))
            connection.receive(in_flight)
            in_flight = len(batch)
        connection.receive(in_flight)
    return (
        small * (16 + 100)
        + large * (24 + 1_024)
        + hashes * (len(_key_name("hash", 0)) + FIELDS * (FIELD_BYTES + FIELD_VALUE_BYTES))
        + sorted_sets * (len(_key_name("zset", 0)) + MEMBERS * (MEMBER_BYTES + SCORE_BYTES))
    )


def _key_name(kind: str, index: int) -> str:
    return f"{kind}:{index:0{INDEX_DIGITS}}"


def _collection_commands(hashes: int, sorted_sets: int) -> Iterator[bytes]:
    """Yield encoded HSET and ZADD commands.

    Numbers are substituted into a pre-encoded template, because encoding each argument takes many seconds.
    """
    fields = (
        arg
        for field in range(FIELDS)
        for arg in (f"field:{field}", f"{_placeholder(FIELD_VALUE_BYTES - 1)}v")
    )
    request = _encode_template(("HSET", f"hash:{_placeholder(INDEX_DIGITS)}", *fields))
    for index in range(hashes):
        yield request % (index, *range(index * FIELDS, (index + 1) * FIELDS))
    scored = (
        arg
        for member in range(MEMBERS)
        for arg in (str(member * 7_919 % 104_729), f"m{_placeholder(MEMBER_BYTES - 1)}")
    )
    request = _encode_template(("ZADD", f"zset:{_placeholder(INDEX_DIGITS)}", *scored))
    for index in range(sorted_sets):
        yield request % (index, *range(index * MEMBERS, (index + 1) * MEMBERS))


def _placeholder(digits: int) -> str:
    return "#" * digits


def _encode_template(command: Command) -> bytes:
    """Encode ``command`` as a ``%`` template in which each run of ``#`` takes a number of that width."""
    return re.sub(rb"#+", lambda match: b"%%0%dd" % len(match[0]), encode(command))
