"""Redis 8 stream features that Valkey lacks: a node replies like Redis 8.8 and can replicate from it."""

import re
from collections.abc import Iterator

import pytest
from differential.compare import ignoring_times, load_rules
from differential.conversations import argv_of, run_conversation
from differential.pair import Pair, run
from differential.server import Server, start_subject
from differential.wire import Argv, Frame, Wire
from support.waiting import wait_until

ENTRIES = [f"XADD s {number}-0 n {number}" for number in range(1, 9)]
TWO_GROUPS = [
    *ENTRIES,
    "XGROUP CREATE s g 0",
    "XGROUP CREATE s h 0",
    "XREADGROUP GROUP g c COUNT 6 STREAMS s >",
    "XREADGROUP GROUP h c COUNT 4 STREAMS s >",
    "XACK s g 1-0 2-0 4-0",
    "XACK s h 1-0 2-0 3-0 4-0",
]
SMALL_BLOCKS = "CONFIG SET stream-node-max-entries 3"
INSPECT = ["XRANGE s - +", "XPENDING s g - + 10", "XPENDING s h - + 10", "XINFO STREAM s"]

CONVERSATIONS = {
    "ACKED trimming": [
        *TWO_GROUPS,
        "XTRIM s MAXLEN 7 ACKED",
        *INSPECT,
        "XTRIM s MAXLEN 3 ACKED",
        *INSPECT,
        "XTRIM s MAXLEN 3 ACKED",
        "XADD s ACKED MAXLEN = 2 9-0 n 9",
        *INSPECT,
    ],
    "approximate ACKED trimming": [
        SMALL_BLOCKS,
        *TWO_GROUPS,
        "XTRIM s MAXLEN ~ 7 ACKED",
        *INSPECT,
        "XTRIM s MAXLEN ~ 4 LIMIT 2 ACKED",
        *INSPECT,
        "XTRIM s MINID ~ 6 ACKED",
        *INSPECT,
        "XADD s MAXLEN ~ 0 ACKED 9-0 n 9",
        *INSPECT,
    ],
    "DELREF trimming": [
        *TWO_GROUPS,
        "XDEL s 3-0",
        "XTRIM s MINID 4 DELREF",
        *INSPECT,
        "XTRIM s MAXLEN 3 KEEPREF",
        *INSPECT,
        "XADD s DELREF MAXLEN 1 9-0 n 9",
        *INSPECT,
        "XTRIM s MAXLEN ~ 0 DELREF",
        *INSPECT,
    ],
    "approximate DELREF trimming": [
        SMALL_BLOCKS,
        *TWO_GROUPS,
        "XTRIM s MAXLEN ~ 6 DELREF",
        *INSPECT,
        "XTRIM s MAXLEN ~ 2 LIMIT 1 DELREF",
        *INSPECT,
        "XTRIM s MINID ~ 8 LIMIT 3 DELREF",
        *INSPECT,
    ],
    "trimming without groups, and invalid arguments": [
        *ENTRIES,
        "XTRIM s ACKED MAXLEN 6",
        "XTRIM s MAXLEN ~ 5 delref",
        "XTRIM s MAXLEN 4 ACKED KEEPREF",
        "XTRIM s MAXLEN 4 ACKED ACKED",
        "XTRIM s ACKED DELREF",
        "XTRIM s MAXLEN 4 LIMIT 1 ACKED",
        "XTRIM nosuch MAXLEN 4 ACKED",
        "XADD s KEEPREF DELREF 10-0 a b",
        "XADD s KEEPREF KEEPREF 10-0 a b",
        "XADD s ACKED a b c",
        "XADD s NOMKSTREAM ACKED 10-0 a b",
        "XLEN s",
    ],
    "idempotent XADD ignores duplicates": [
        "XADD s IDMP me 1 * a b",
        "XADD s IDMP me 1 * c d",
        "XADD s NOMKSTREAM IDMP you 1 MAXLEN 5 * a b",
        "XADD s IDMPAUTO me * a b c d",
        "XADD s IDMPAUTO me * c d a b",
        "XADD s IDMPAUTO me * a d c b",
        "XADD s IDMPAUTO me * a b a b",
        "XADD s IDMPAUTO me * a b",
        "XADD s IDMPAUTO you * a b",
        "XDEL s 1-1",
        "XINFO STREAM s",
        "XINFO STREAM s FULL",
        "COPY s t",
        "XINFO STREAM t",
        "XTRIM s MAXLEN 0",
        "XADD s IDMP me 1 * a b",
        "XCFGSET s IDMP-MAXSIZE 2",
        "XINFO STREAM s",
        "XADD s IDMP me 1 * a b",
        "XADD s IDMP me 2 * a b",
        "XADD s IDMP me 3 * a b",
        "XADD s IDMP me 2 * a b",
        "XADD s IDMP me 1 * a b",
        "XINFO STREAM s",
    ],
    "new streams use the stream-idmp settings": [
        "XADD old 1-1 a b",
        "CONFIG SET stream-idmp-duration 5 stream-idmp-maxsize 10",
        "XADD s 1-1 a b",
        "XGROUP CREATE t g 0 MKSTREAM",
        "CONFIG GET stream-idmp-*",
        "CONFIG SET stream-idmp-duration 100 stream-idmp-maxsize 100",
        "XADD new 1-1 a b",
        *(f"XINFO STREAM {key}" for key in ("old", "s", "t", "new")),
        *(f"CONFIG SET stream-idmp-duration {value}" for value in ("0", "86401", "x")),
        *(f"CONFIG SET stream-idmp-maxsize {value}" for value in ("0", "10001", "x")),
    ],
    "invalid IDMP arguments": [
        "XADD s IDMP me 2 5-5 a b",
        "XADD s IDMP me 2 9999999999999-* a b",
        "XADD s IDMPAUTO me 5 a b",
        "XADD s IDMP me 2 5-5 a",
        "XADD s IDMP me 2 x a",
        "XADD s IDMP  2 * a b",
        "XADD s IDMP me  * a b",
        "XADD s IDMPAUTO  * a b",
        "XADD s IDMP me 2 IDMP me 3 * a b",
        "XADD s IDMPAUTO me IDMP me 3 * a b",
        "XADD s IDMP me",
        "XADD s IDMP me 2 *",
        "XADD s IDMP me 2 * a",
        "XADD s MAXLEN 1 IDMP me",
        "XADD s MAXLEN 1 IDMPAUTO",
        "XADD s MAXLEN 1 IDMPAUTO me",
        "XADD s IDMP me 2 MAXLEN 1 LIMIT 1 5-5 a b",
        "XADD s NOMKSTREAM IDMP me 2 * a b",
        "XADD s 1-1 a b",
        "SET string x",
        *(
            f"XCFGSET s {args}"
            for args in ("", "IDMP-DURATION", "IDMP-DURATION 0", "IDMP-DURATION x", "JUNK 1")
        ),
        *(f"XCFGSET s {args}" for args in ("IDMP-MAXSIZE 10001", "IDMP-MAXSIZE 5 IDMP-MAXSIZE 6")),
        *(f"XCFGSET {args}" for args in ("nosuch IDMP-MAXSIZE 0", "string IDMP-MAXSIZE 0", "nosuch")),
        "XIDMPRECORD s me 1 1-1",
        "XIDMPRECORD s me 1 1-1",
        "XIDMPRECORD s me 2 2-1",
        "XIDMPRECORD s me 2 x",
        "XIDMPRECORD s  2 1-1",
        "XIDMPRECORD s me  1-1",
        "XIDMPRECORD nosuch me 1 1-1",
        "XIDMPRECORD string me 1 1-1",
        "XIDMPRECORD string me 1 x",
        "XIDMPRECORD nosuch  1 1-1",
    ],
    "XDELEX and XACKDEL with consumer groups": [
        *TWO_GROUPS,
        "XDELEX s ACKED IDS 4 1-0 3-0 7-0 99-0",
        "XDELEX s DELREF IDS 2 3-0 3-0",
        "XDELEX s IDS 1 5-0",
        "XDELEX s ACKED IDS 1 5-0",
        "XACKDEL s g ACKED IDS 3 5-0 6-0 8-0",
        "XACKDEL s g DELREF IDS 1 6-0",
        "XACKDEL s nosuch IDS 1 6-0",
        *INSPECT,
    ],
}

WITH_IDLE = [*TWO_GROUPS, "XCLAIM s g c 0 3-0 IDLE 900000", "XCLAIM s g c 0 5-0 IDLE 600000 JUSTID"]
INSPECT_FULL = ["XPENDING s g", "XPENDING s g - + 10", "XINFO STREAM s FULL", "XINFO CONSUMERS s g"]

CONVERSATIONS |= {
    "XNACK of pending entries": [
        *WITH_IDLE,
        "XNACK s g FAIL IDS 1 5-0",
        *INSPECT_FULL,
        "XPENDING s g IDLE 500000 - + 10",
        'XPENDING s g - + 10 ""',
        "XPENDING s g - + 10 c",
        "XNACK s g SILENT IDS 2 6-0 99-0",
        "XNACK s g FATAL IDS 1 3-0",
        *INSPECT_FULL,
        "COPY s t",
        "XINFO STREAM t FULL",
        "XREADGROUP GROUP g c STREAMS s 0",
        "XNACK s g FAIL IDS 1 6-0",
        "XREADGROUP GROUP g d CLAIM 700000 STREAMS s >",
        *INSPECT_FULL,
        "XNACK s g SILENT IDS 1 3-0",
        "XNACK s g FAIL RETRYCOUNT 3 IDS 2 5-0 5-0",
        "XCLAIM s g c 9000000 3-0",
        "XAUTOCLAIM s g c 9000000 0",
        *INSPECT_FULL,
        "XNACK s g FAIL IDS 2 3-0 5-0",
        "XGROUP DELCONSUMER s g c",
        "XACK s g 3-0",
        "XDEL s 5-0",
        "XNACK s g FAIL IDS 1 5-0",
        *INSPECT_FULL,
        "XDELEX s ACKED IDS 1 6-0",
        "XTRIM s MAXLEN 0 DELREF",
        *INSPECT,
    ],
    "XNACK of entries that are not pending": [
        *ENTRIES,
        "XGROUP CREATE s g 2-0",
        "XNACK s g FAIL IDS 2 1-0 99-0",
        "XNACK s g FAIL IDS 2 1-0 99-0 FORCE",
        "XNACK s g FATAL FORCE IDS 1 4-0",
        "XNACK s g SILENT IDS 2 5-0 3-0 RETRYCOUNT 7 FORCE",
        *INSPECT_FULL,
        "XREADGROUP GROUP g c CLAIM 5000 STREAMS s >",
        *INSPECT_FULL,
    ],
    "XREADGROUP with CLAIM": [
        *WITH_IDLE,
        "XREADGROUP GROUP g d COUNT 1 CLAIM 500000 STREAMS s >",
        "XREADGROUP GROUP g d CLAIM 500000 STREAMS s >",
        "XREADGROUP GROUP g d CLAIM 500000 STREAMS s >",
        "XREADGROUP GROUP g d CLAIM 500000 BLOCK 1 STREAMS s >",
        *INSPECT_FULL,
        "XADD s 10-0 a b",
        "XREADGROUP GROUP g d NOACK CLAIM 500000 STREAMS s >",
        "XREADGROUP GROUP g d CLAIM 0 STREAMS s 0",
        "XREADGROUP GROUP g d CLAIM 0 CLAIM 500000 STREAMS s >",
        "XDEL s 3-0",
        "XCLAIM s g d 0 5-0 IDLE 800000 JUSTID",
        "XREADGROUP CLAIM 500000 GROUP g e STREAMS s >",
        *INSPECT_FULL,
    ],
    "invalid XNACK and CLAIM arguments": [
        *TWO_GROUPS,
        "SET string x",
        "XNACK string g X IDS 1 1-0",
        "XNACK nosuch g X IDS 1 1-0",
        "XNACK s nosuch X IDS 1 1-0",
        *(f"XNACK s g {args}" for args in ("X IDS 1 1-0", "IDS 1 1-0 FAIL", "FAIL 1 3-0", "FAIL IDS 2 3-0")),
        *(f"XNACK s g FAIL IDS {count} 3-0" for count in ("0", "-1", "x", "2147483647", "2147483648")),
        *(f"XNACK s g FAIL IDS 1 {args}" for args in ("x", "-", "3-0 4-0", "3-0 JUNK", "3-0 RETRYCOUNT")),
        *(f"XNACK s g FAIL IDS 1 3-0 RETRYCOUNT {count}" for count in ("x", "-1", "9223372036854775808")),
        "XNACK s g FAIL FORCE RETRYCOUNT 1",
        "XNACK s g FAIL FORCE FORCE IDS",
        "XNACK s g FAIL IDS 2 3-0 FORCE",
        *(
            f"XREADGROUP GROUP g c CLAIM {time} STREAMS s >"
            for time in ("-1", "x", "1.5", "9223372036854775808")
        ),
        "XREADGROUP GROUP g c CLAIM STREAMS s >",
        "XREAD CLAIM 0 STREAMS s 0",
        "XREADGROUP CLAIM 0 STREAMS s >",
    ],
}

_INVALID_ID_LISTS = (
    *("JUNK 1 9-0", "IDS 0 9-0", "IDS 2 9-0", "IDS 1 x", "IDS 2 9-0 x", "IDS 1 9-0 8-1", "IDS 1 x JUNK"),
    *("IDS 1 x IDS 1 9-0", "IDS 1 9-0 ACKED IDS 2 8-1 1-0", "IDS 2 9-0 8-1 IDS 1 x", "IDS 1 9-0 IDS 1"),
    *("IDS 1 9-0 IDS", "IDS 1 x ACKED ACKED", "ACKED IDS 1 9-0 JUNK"),
)

CONVERSATIONS |= {
    "invalid XDELEX and XACKDEL arguments": [
        *TWO_GROUPS,
        "SET string x",
        *(f"XDELEX {key} {args}" for key in ("s", "string", "nosuch") for args in _INVALID_ID_LISTS),
        *(
            f"XACKDEL {key} {args}"
            for key in ("s g", "s nosuch", "string g", "nosuch g")
            for args in _INVALID_ID_LISTS
        ),
        *INSPECT,
    ],
    "XNACK with an option in place of an ID": [
        *TWO_GROUPS,
        *(
            f"XNACK s g FAIL IDS {args}"
            for args in (
                *("2 3-0 RETRYCOUNT 2", "2 x x y", "2 3-0 RETRYCOUNT x", "2 3-0 IDS 1 3-0"),
                *(
                    "1 x RETRYCOUNT -1",
                    "1 x JUNK",
                    "1 x FORCE",
                    "1 x IDS 1",
                    "1 3-0 IDS 1 x",
                    "1 x IDS 1 3-0",
                ),
            )
        ),
        *INSPECT,
    ],
}

_GENERATED_ID = re.compile(rb"\d{13}-\d+")


@pytest.fixture(scope="module")
def pair(subject: Server, redis_88: Server) -> Pair:
    """A pycluster node paired with Redis 8.8."""
    return Pair(subject, redis_88, load_rules())


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("name", CONVERSATIONS)
def test_stream_commands_match_redis_8(pair: Pair, name: str, resp: int) -> None:
    commands = [argv_of(line) for line in CONVERSATIONS[name]]
    pair.reset()
    ours, theirs = (_with_numbered_ids(run(server, commands, resp=resp)) for server in pair.servers)
    differences = [
        f"{line}\n pycluster: {one.raw!r}\n Redis 8.8: {other.raw!r}"
        for line, argv, one, other in zip(CONVERSATIONS[name], commands, ours, theirs, strict=True)
        if not (pair.rules.equal(argv, one, other) or ignoring_times(one, other))
    ]
    assert not differences, "\n".join(differences)


GROUP_SETUP = ["w: XADD s 1-0 a b", "w: XADD s 2-0 a b", "w: XGROUP CREATE s g 0"]
BLOCKING_CONVERSATIONS = {
    "entry becomes idle": [
        *GROUP_SETUP,
        "w: XREADGROUP GROUP g c STREAMS s >",
        # The client is blocked for at most 300 ms, which is too short to observe reliably.
        "a: XREADGROUP GROUP g d BLOCK 0 CLAIM 300 STREAMS s >",
    ],
    "entry is claimed by another consumer and becomes idle": [
        *GROUP_SETUP,
        "w: XGROUP SETID s g 2-0",
        "a~ XREADGROUP GROUP g d BLOCK 0 CLAIM 300 STREAMS s >",
        "w: XCLAIM s g c 0 1-0 FORCE",
        "a< 1",
    ],
    "entry is released by XNACK": [
        *GROUP_SETUP,
        "w: XREADGROUP GROUP g c STREAMS s >",
        "a~ XREADGROUP GROUP g d BLOCK 0 CLAIM 100000 STREAMS s >",
        "w: XNACK s g FAIL IDS 1 2-0",
        "a< 1",
    ],
}
_IDLE_MS = re.compile(r":\d{3,}")


@pytest.mark.parametrize("name", BLOCKING_CONVERSATIONS)
def test_blocked_xreadgroup_claim_matches_redis_8(pair: Pair, name: str) -> None:
    pair.reset()
    ours, theirs = (
        [_IDLE_MS.sub(":idle", line) for line in run_conversation(server, BLOCKING_CONVERSATIONS[name])]
        for server in pair.servers
    )
    assert ours == theirs
    assert any(":idle" in line for line in ours)


def _with_numbered_ids(replies: list[Frame]) -> list[Frame]:
    """Replace clock-generated entry IDs in the replies by sequence numbers starting at 1."""
    known: dict[bytes, bytes] = {}

    def numbered(frame: Frame) -> Frame:
        if _GENERATED_ID.fullmatch(frame.text):
            return Frame(b"$id\r\n", known.setdefault(frame.text, b"%d\r\n" % (len(known) + 1)))
        return Frame(frame.head, frame.payload, tuple(map(numbered, frame.items)))

    return [numbered(reply) for reply in replies]


NOT_REPLICATED = re.compile("MINID ~|^XREADGROUP .* 0$|^CONFIG SET|^XIDMPRECORD s me 1 1-1")
"""Commands that Redis 8.8 replicates with a different effect or not at all, plus one whose ID is too old."""


@pytest.fixture(scope="module")
def follower(redis_88: Server, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A pycluster node that replicates from Redis 8.8."""
    folder = tmp_path_factory.mktemp("follower")
    with start_subject(folder, replicaof=f"127.0.0.1 {redis_88.port}") as server:
        with server.connect() as wire:
            wait_until(
                lambda: b"master_link_status:up" in wire.call(b"INFO", b"replication").text,
                "the replication link to come up",
            )
        yield server


@pytest.mark.parametrize("name", CONVERSATIONS)
def test_streams_replicate_correctly_from_a_redis_8_primary(
    redis_88: Server, follower: Server, name: str
) -> None:
    commands = [argv_of(line) for line in CONVERSATIONS[name] if not NOT_REPLICATED.search(line)]
    with redis_88.connect() as primary, follower.connect() as replica:
        primary.exchange([(b"FLUSHALL",), (b"CONFIG", b"SET", b"stream-node-max-entries", b"100")])
        primary.exchange(commands)
        assert primary.call(b"WAIT", b"1", b"10000").raw == b":1\r\n"
        keys = [key.text for key in primary.call(b"KEYS", b"*")]
        assert len(replica.call(b"KEYS", b"*").items) == len(keys)
        streams = [key for key in keys if primary.call(b"TYPE", key).text == b"stream"]
        for key in streams:
            for query in _queries(primary, key):
                ours, theirs = (wire.call(*query) for wire in (replica, primary))
                assert load_rules().equal(query, _without_blocks(ours), _without_blocks(theirs)), query


def test_idmpauto_recognises_the_entries_of_a_stream_from_redis(redis_88: Server, subject: Server) -> None:
    additions = [argv_of(f"XADD s IDMPAUTO me * {fields}") for fields in ("f v", f"a b c {'d' * 300} a b")]
    with redis_88.connect() as theirs, subject.connect() as ours:
        theirs.call(b"DEL", b"s")
        added = [reply.raw for reply in theirs.exchange(additions)]
        assert ours.call(b"RESTORE", b"s", b"0", theirs.call(b"DUMP", b"s").text, b"REPLACE").text == b"OK"
        assert [reply.raw for reply in ours.exchange(additions)] == added


def _queries(wire: Wire, key: bytes) -> list[Argv]:
    """Return the queries that describe a stream, except for state that is local to a replica."""
    groups = [group.items[1].text for group in wire.call(b"XINFO", b"GROUPS", key)]
    pending = [(b"XPENDING", key, group, b"-", b"+", b"100") for group in groups]
    return [(b"XRANGE", key, b"-", b"+"), (b"XINFO", b"STREAM", key), *pending]


def _without_blocks(reply: Frame) -> Frame:
    """Remove the radix tree sizes from an XINFO STREAM reply, because each server splits blocks
    independently.
    """
    names = [item.text for item in reply.items[::2]]
    return Frame(reply.head, b"", reply.items[6:]) if b"radix-tree-keys" in names else reply
