"""pycluster propagates the same commands to replicas as Valkey, with the same arguments."""

import re
from collections.abc import Iterator

import pytest
from differential.fake_replica import FakeReplica
from differential.server import Server, start_oracle, start_subject

TIME = re.compile(rb"\d{13}")
TIME_TOLERANCE_MS = 5_000

CONVERSATIONS = {
    "strings": [
        "SET k v EX 100",
        "SET k v EXAT 99999999999",
        "SET k v PXAT 1",
        "SET k v GET",
        "SET k v GET EX 500",
        "SET k v XX KEEPTTL",
        "SET k v GET KEEPTTL",
        "SET k v NX",
        "SET k2 v NX PX 100000",
        "SETEX k 1000 v",
        "PSETEX k 100000 v",
        "GETSET k w",
        "GETEX k EX 1000",
        "GETEX k PERSIST",
        "GETEX k PXAT 1",
        "GETDEL k2",
        "SET k v",
        "DELIFEQ k v",
        "INCRBYFLOAT f 1.5",
        "EXPIRE f 100",
        "INCRBYFLOAT f 1.5",
        "APPEND k x",
        "SETRANGE k 2 zz",
        "MSET a 1 b 2",
        "MSETNX c 1 d 2",
        "SETBIT bits 7 1",
        "BITFIELD bits SET u8 0 7",
        "BITOP AND d bits bits",
        "PFADD h a b c",
        "PFCOUNT h",
        "PFCOUNT h",
        "PFMERGE h3 h",
    ],
    "keys": [
        "MSET a 1 b 2 c 3",
        "EXPIRE a 100",
        "EXPIRE a 100 NX",
        "PEXPIRE a 100000",
        "EXPIREAT a 99999999999",
        "PERSIST a",
        "EXPIRE a -1",
        "COPY b d REPLACE",
        "COPY b d DB 2",
        "MOVE c 3",
        "RENAME d e",
        "UNLINK e nosuch",
        "DEL nosuch",
        "SWAPDB 0 3",
        "FLUSHDB",
        "FLUSHALL ASYNC",
        "RPUSH l 3 1 2",
        "SORT l STORE d",
        "SORT nosuch STORE d",
    ],
    "lists": [
        "RPUSH l a b c d e f g h",
        "LPOP l",
        "RPOP l 2",
        "LMPOP 2 nosuch l LEFT COUNT 2",
        "LMOVE l m LEFT RIGHT",
        "RPOPLPUSH l m",
        "BLPOP nosuch m 0",
        "RPUSH l 1 2 3",
        "BRPOP l 0",
        "BLMOVE l m LEFT RIGHT 0",
        "BRPOPLPUSH l m 0",
        "BLMPOP 0 2 nosuch m LEFT COUNT 10",
        "BLPOP nosuch 0.01",
        "LTRIM l 0 -1",
        "LSET l 0 q",
    ],
    "sets": [
        "SADD s a",
        "SPOP s",
        "SADD s a b",
        "SPOP s 10",
        "SADD s a b",
        "SMOVE s t a",
        "SINTERSTORE d s t",
        "SUNIONSTORE d s t",
        "SDIFFSTORE d nosuch",
        "ZADD z 1 a 2 b 3 c 4 d",
        "ZADD z XX GT CH 5 a",
        "ZINCRBY z 0.1 a",
        "ZMPOP 2 nosuch z MIN COUNT 1",
        "BZPOPMIN z 0",
        "BZMPOP 0 1 z MAX COUNT 5",
        "ZADD z 1 a",
        "ZRANGESTORE d z 0 -1",
        "ZUNIONSTORE d 2 z z WEIGHTS 2 3",
        "GEOADD g CH 13.361389 38.115556 Palermo",
        "GEOSEARCHSTORE gd g FROMLONLAT 15 37 BYRADIUS 200 km",
    ],
    "hashes": [
        "HSET h a 1 b 2 c 3 d 4",
        "HSETNX h e 5",
        "HINCRBY h a 1",
        "HINCRBYFLOAT h a 1.5",
        "HDEL h b zz",
        "HEXPIRE h 100 FIELDS 1 a",
        "HINCRBYFLOAT h a 1.5",
        "HEXPIREAT h 1 FIELDS 1 e",
        "HPERSIST h FIELDS 1 a",
        "HGETEX h EX 100 FIELDS 2 c zz",
        "HGETEX h PERSIST FIELDS 1 c",
        "HGETEX h EXAT 1 FIELDS 1 c",
        "HSETEX h EX 100 FIELDS 2 x 1 y 2",
        "HSETEX h FXX PX 100000 FIELDS 2 x 1 y 2",
        "HSETEX h KEEPTTL FIELDS 2 x 1 y 2",
        "HSETEX h PXAT 1 FIELDS 2 x 1 q 2",
    ],
    "streams": [
        "XADD s * a 1",
        "XADD t 1-1 a 1",
        "XADD t 1-* a 2",
        "XADD t MAXLEN 2 * a 1",
        "XADD u 1-1 a 1",
        "XADD u MAXLEN ~ 1 2-1 a 1",
        "XADD u NOMKSTREAM MINID ~ 3 3-1 a 1",
        "XTRIM u MAXLEN ~ 0",
        "XTRIM t MAXLEN 1",
        "XADD r 1-0 a 1",
        "XADD r 2-0 a 1",
        "XGROUP CREATE r g 0",
        "XREADGROUP GROUP g c COUNT 1 STREAMS r >",
        "XREADGROUP GROUP g c NOACK STREAMS r >",
        "XCLAIM r g cc 0 1-0",
        "XCLAIM r g cc 0 1-0 TIME 5 RETRYCOUNT 9 JUSTID",
        "XAUTOCLAIM r g a 0 0",
        "XACK r g 1-0",
        "XGROUP DELCONSUMER r g cc",
        "XSETID r 5-0",
        "XDEL r 1-0",
    ],
    "transactions and messages": [
        "MULTI",
        "SET a 1",
        "GET a",
        "INCR a",
        "EXEC",
        "PUBLISH c m",
        "SPUBLISH c m",
    ],
}


@pytest.fixture(scope="module")
def subject(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A pycluster node with active expiry disabled."""
    yield from _without_active_expiry(
        start_subject(tmp_path_factory.mktemp("subject"), enable_debug_command="yes")
    )


@pytest.fixture(scope="module")
def oracle(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Valkey 9.1 with active expiry disabled."""
    yield from _without_active_expiry(
        start_oracle(tmp_path_factory.mktemp("oracle"), enable_debug_command="yes")
    )


def _without_active_expiry(server: Server) -> Iterator[Server]:
    try:
        # The timing of active expiry, and of its replication, would depend on the server and the machine's
        # load.
        with server.connect() as wire:
            assert wire.call(b"DEBUG", b"SET-ACTIVE-EXPIRE", b"0").raw == b"+OK\r\n"
        yield server
    finally:
        server.stop()


@pytest.fixture(scope="module")
def followers(subject: Server, oracle: Server) -> Iterator[tuple[FakeReplica, FakeReplica]]:
    """A fake replica of pycluster and one of Valkey."""
    with FakeReplica(subject) as ours, FakeReplica(oracle) as theirs:
        yield ours, theirs


def commands_match(ours: list[bytes], theirs: list[bytes]) -> bool:
    """Return whether two commands are equal, allowing timestamps to differ by ``TIME_TOLERANCE_MS``."""
    if len(ours) != len(theirs):
        return False
    for mine, other in zip(ours, theirs, strict=True):
        if TIME.sub(b"", mine) != TIME.sub(b"", other):
            return False
        pairs = zip(TIME.findall(mine), TIME.findall(other), strict=True)
        if any(abs(int(one) - int(another)) > TIME_TOLERANCE_MS for one, another in pairs):
            return False
    return True


@pytest.mark.parametrize("conversation", CONVERSATIONS)
def test_replication_stream_matches_valkey(
    subject: Server, oracle: Server, followers: tuple[FakeReplica, FakeReplica], conversation: str
) -> None:
    with subject.connect() as ours, oracle.connect() as theirs:
        for wire in (ours, theirs):
            wire.call(b"FLUSHALL")
        for follower in followers:
            follower.received()
        differences = []
        for line in CONVERSATIONS[conversation]:
            args = line.encode().split()
            ours.call(*args)
            theirs.call(*args)
            mine, other = (follower.received() for follower in followers)
            same = len(mine) == len(other) and all(map(commands_match, mine, other, strict=False))
            if not same:
                differences.append(f"{line}\n pycluster replicates {mine}\n Valkey replicates {other}")
        assert not differences, "\n".join(differences)
