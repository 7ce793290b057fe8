"""The Bloom and cuckoo filter commands have the replies, errors and formats that Redis documents."""

import re
from collections.abc import Iterator

import pytest
from differential.wire import Wire
from replication.servers import Peer
from sketches.transcripts import send

# Each line has a command and its reply, and then the RESP3 reply if that differs. A bulk string is written as
# its content, and an error as its beginning.
CASES = {
    "bloom": """
        BF.EXISTS k a -> :0 -> #f
        BF.MEXISTS k a b -> [:0 :0] -> [#f #f]
        BF.CARD k -> :0
        BF.INFO k -> -ERR not found
        BF.INSERT k NOCREATE ITEMS a -> -ERR not found
        BF.ADD k a -> :1 -> #t
        BF.ADD k a -> :0 -> #f
        BF.MADD k a b b -> [:0 :1 :0] -> [#f #t #f]
        BF.INSERT k CAPACITY 5 nocreate items ITEMS -> [:1] -> [#t]
        BF.MEXISTS k a c -> [:1 :0] -> [#t #f]
        BF.CARD k -> :3
        BF.INFO k size -> [:240] -> {+Size :240}
        BF.INFO k CAPACITY -> [:100] -> {+Capacity :100}
        BF.INFO k other -> -ERR Invalid information value
        BF.INFO k SIZE ITEMS -> -ERR wrong number of arguments
        BF.RESERVE k 0.1 10 -> -ERR item exists
        CF.RESERVE k 10 -> -WRONGTYPE
        CF.MEXISTS k a -> -WRONGTYPE
        CF.INSERT k ITEMS a -> -WRONGTYPE
        TYPE k -> +MBbloom--
    """,
    "bloom scaling": """
        BF.INSERT k CAPACITY 1 ERROR 1e-4 EXPANSION 3 ITEMS a b c d e -> [:1 :1 :1 :1 :1] -> [#t #t #t #t #t]
        BF.INFO k CAPACITY -> [:13] -> {+Capacity :13}
        BF.INFO k FILTERS -> [:3] -> {+Number of filters :3}
        BF.RESERVE n 0.0001 1 NONSCALING -> +OK
        BF.MADD n a b c -> [:1 -ERR non scaling filter is full] -> [#t -ERR non scaling filter is full]
        BF.ADD n b -> -ERR non scaling filter is full
        BF.ADD n a -> :0 -> #f
        BF.RESERVE z 0.1 1 EXPANSION 0 -> +OK
        BF.INFO z EXPANSION -> [nil] -> {+Expansion rate nil}
    """,
    "bloom parameters": """
        BF.RESERVE k 0 10 -> -ERR error rate must be in the range
        BF.RESERVE k 1 10 -> -ERR error rate must be in the range
        BF.RESERVE k nan 10 -> -ERR bad error rate
        BF.RESERVE k 0.1 0 -> -ERR capacity must be in the range [1, 1073741824]
        BF.RESERVE k 0.1 x -> -ERR bad capacity
        BF.RESERVE k 1e-300 1073741824 -> -ERR could not create filter
        BF.RESERVE k 0.1 10 EXPANSION -> -ERR syntax error
        BF.RESERVE k 0.1 10 EXPANSION 32769 -> -ERR expansion must be in the range
        BF.RESERVE k 0.1 10 EXPANSION 2 NONSCALING -> -ERR Nonscaling filters cannot expand
        BF.INSERT k NONSCALING ITEMS -> -ERR wrong number of arguments
        BF.INSERT k CAPACITY 5 -> -ERR wrong number of arguments
        BF.INSERT k a b -> -ERR syntax error
        BF.LOADCHUNK k 1 damaged -> -ERR received bad data
        BF.LOADCHUNK k 9 x -> -ERR not found
        BF.SCANDUMP k 0 -> -ERR not found
        EXISTS k -> :0
        BF.RESERVE k 0.1 10 -> +OK
        BF.LOADCHUNK k 10 xx -> -ERR invalid offset
        BF.LOADCHUNK k 2 xx -> -ERR invalid offset
        BF.SCANDUMP k -1 -> -ERR value is not an integer
        BF.SCANDUMP k 9223372036854775807 -> [:0 ]
    """,
    "cuckoo": """
        CF.EXISTS k a -> :0 -> #f
        CF.COUNT k a -> :0
        CF.DEL k a -> -ERR not found
        CF.INSERTNX k CAPACITY 100 NOCREATE ITEMS a -> -ERR not found
        CF.ADD k a -> :1 -> #t
        CF.ADD k a -> :1 -> #t
        CF.ADDNX k a -> :0 -> #f
        CF.INSERT k ITEMS a b -> [:1 :1] -> [#t #t]
        CF.INSERTNX k ITEMS b c -> [:0 :1]
        CF.COUNT k a -> :3
        CF.DEL k b -> :1 -> #t
        CF.DEL k b -> :0 -> #f
        CF.MEXISTS k a b -> [:1 :0] -> [#t #f]
        CF.COMPACT k -> +OK
        CF.SCANDUMP k 1025 -> [:0 nil]
        TYPE k -> +MBbloomCF
    """,
    "full cuckoo": """
        CF.RESERVE k 2 BUCKETSIZE 1 EXPANSION 0 -> +OK
        CF.INSERT k ITEMS 1 1 1 1 -> [:1 :1 :-1 :-1] -> [#t #t :-1 :-1]
        CF.ADD k 1 -> -ERR Filter is full
        CF.INSERTNX k ITEMS 1 2 -> [:0 :-1]
    """,
    "cuckoo parameters": """
        CF.RESERVE k 3 -> -ERR capacity must be in the range [4, 1073741824]
        CF.RESERVE k 1000 BUCKETSIZE 256 -> -ERR bucket size must be in the range
        CF.RESERVE k 1000 MAXITERATIONS 0 -> -ERR max iterations must be in the range
        CF.RESERVE k 1000 EXPANSION -1 -> -ERR expansion must be in the range
        CF.RESERVE k 1000 EXPANSION -> -ERR syntax error
        CF.INSERT k CAPACITY 0 ITEMS a -> -ERR capacity must be in the range
        CF.LOADCHUNK k 1 damaged -> -ERR received bad data
        EXISTS k -> :0
    """,
}

# The examples in Redis's documentation of BF.SCANDUMP and CF.SCANDUMP.
DOCUMENTED_DUMPS = {
    "BF.RESERVE k 0.1 10": (
        "0100000000000000 01000000 05000000 02000000 0800000000000000 4000000000000000 0100000000000000"
        "9a9999999999a93f 4af7d49edef01840 05000000 0a00000000000000 00",
        "0108008000042000",
    ),
    "CF.RESERVE k 8": (
        "0100000000000000 0400000000000000 0000000000000000 0100000000000000 0200 1400 0100",
        "0000000007000000",
    ),
}


def _scandump(wire: Wire, family: bytes, key: bytes) -> list[tuple[bytes, bytes]]:
    chunks: list[tuple[bytes, bytes]] = []
    iterator = b"0"
    while True:
        iterator, chunk = (item.text for item in wire.call(family + b".SCANDUMP", key, iterator))
        if iterator == b"0":
            return chunks
        chunks.append((iterator, chunk))


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("case", CASES)
def test_replies(wire: Wire, case: str, resp: int) -> None:
    send(wire, f"HELLO {resp}")
    for line in CASES[case].strip().splitlines():
        command, *replies = line.strip().split(" -> ")
        expected, reply = replies[-1 if resp == 3 else 0], send(wire, command)
        assert (reply[: len(expected)] if re.match("-[A-Z]", expected) else reply) == expected, command


@pytest.mark.parametrize("reserve", DOCUMENTED_DUMPS)
def test_scandump_returns_the_same_chunks_as_redis(wire: Wire, reserve: str) -> None:
    send(wire, reserve)
    send(wire, f"{reserve[:2]}.ADD k item1")
    header, data = map(bytes.fromhex, DOCUMENTED_DUMPS[reserve])
    assert _scandump(wire, reserve[:2].encode(), b"k") == [(b"1", header), (b"9", data)]


@pytest.mark.parametrize(
    "reserve", ["BF.RESERVE k 0.01 1000 EXPANSION 1024", "CF.RESERVE k 1000 EXPANSION 2048"]
)
def test_loadchunk_restores_an_expanded_filter(wire: Wire, reserve: str) -> None:
    family = reserve[:2].encode()
    send(wire, reserve)
    wire.call(family + b".INSERT", b"k", b"ITEMS", *(b"%d" % number for number in range(2_000)))
    chunks = _scandump(wire, family, b"k")
    assert len(chunks) == 4
    for iterator, chunk in chunks:
        assert send(wire, f"{reserve[:2]}.LOADCHUNK copy", iterator, chunk) == "+OK"
    assert wire.call(b"DUMP", b"copy") == wire.call(b"DUMP", b"k")


@pytest.mark.parametrize(
    ("reserve", "others"),
    [
        ("BF.RESERVE k 0.01 1000000", ["MADD {} a"]),
        ("CF.RESERVE k 2000000", ["ADDNX {} a", "COUNT {} a", "DEL {} a", "COMPACT {}"]),
    ],
)
def test_partly_loaded_filter_refuses_items_until_its_last_chunk(
    wire: Wire, reserve: str, others: list[str]
) -> None:
    family = reserve[:2]
    send(wire, reserve)
    send(wire, f"{family}.ADD k a")
    *chunks, last = _scandump(wire, family.encode(), b"k")
    assert len(chunks) == 2
    for chunk in chunks:
        assert send(wire, f"{family}.LOADCHUNK copy", *chunk) == "+OK"
    # Snapshots, full syncs and migrations use the same format as DUMP.
    assert send(wire, "RESTORE restored 0", wire.call(b"DUMP", b"copy").text) == "+OK"
    for key in ("copy", "restored"):
        for command in ("EXISTS {} a", "MEXISTS {} a", "ADD {} a", "INSERT {} ITEMS a", *others):
            assert send(wire, f"{family}.{command.format(key)}").startswith("-ERR the filter is only partly")
        assert send(wire, f"{family}.LOADCHUNK {key}", *last) == "+OK"
        assert send(wire, f"{family}.EXISTS {key} a") == ":1"
        assert wire.call(b"DUMP", key.encode()) == wire.call(b"DUMP", b"k")


def test_info_counts_loaded_filters_but_not_created_ones(node: Peer, wire: Wire) -> None:
    before = node.client.info("replication")["filters_loaded"]
    send(wire, "BF.ADD k a")
    assert send(wire, "RESTORE restored 0", wire.call(b"DUMP", b"k").text) == "+OK"
    chunks = list(_scandump(wire, b"BF", b"k"))
    for iterator, chunk in chunks:
        assert send(wire, "BF.LOADCHUNK copy", iterator, chunk) == "+OK"
    send(wire, "CONFIG RESETSTAT")
    assert node.client.info("replication")["filters_loaded"] == before + 1 + len(chunks)


@pytest.fixture
def _restore_memory_limit(wire: Wire) -> Iterator[None]:
    yield
    send(wire, "CONFIG SET maxmemory 0")


@pytest.mark.usefixtures("_restore_memory_limit")
def test_filter_beyond_maxmemory_is_rejected_without_eviction(wire: Wire) -> None:
    send(wire, "BF.RESERVE large 0.01 100000000")
    header = wire.call(b"BF.SCANDUMP", b"large", b"0").items[1].text
    send(wire, "FLUSHALL SYNC")
    send(wire, "BF.RESERVE k 0.000001 1000 EXPANSION 32768")
    send(wire, f"BF.MADD k {' '.join(map(str, range(999)))}")
    send(wire, "CONFIG SET maxmemory 50mb maxmemory-policy allkeys-lru")
    for command in ("BF.RESERVE n 0.01 100000000", "CF.INSERT n CAPACITY 100000000 ITEMS a"):
        assert send(wire, command).startswith("-OOM")
    assert send(wire, "BF.LOADCHUNK n 1", header).startswith("-OOM")
    assert send(wire, "BF.MADD k a b c").startswith("[:1 -OOM")
    assert (send(wire, "KEYS *"), send(wire, "BF.CARD k")) == ("[k]", ":1000")


@pytest.mark.usefixtures("_restore_memory_limit")
def test_loaded_filter_keeps_an_expansion_beyond_the_limit_but_obeys_maxmemory(wire: Wire) -> None:
    send(wire, "BF.RESERVE small 0.01 1")
    (_, header), data = _scandump(wire, b"BF", b"small")
    assert send(wire, "BF.LOADCHUNK k 1", header[:16] + (10**8).to_bytes(4, "little") + header[20:]) == "+OK"
    assert send(wire, "BF.LOADCHUNK k", *data) == "+OK"
    assert send(wire, "BF.INFO k EXPANSION") == "[:100000000]"
    send(wire, "CONFIG SET maxmemory 50mb")
    assert send(wire, "BF.MADD k a b").startswith("[:1 -OOM the value needs ")
