"""The memcached text and meta protocols, compared reply by reply with a real memcached."""

import random
import re
import shutil
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager

import pytest
from differential.examples import scaled
from differential.memcached_pair import MemcachedWire, engine_ports, memcached_port

KEYS = ("a", "b", "c", "key:1")
COUNTERS = ("n", "m")
TEXT_VALUES = ("", "5", "41", "18446744073709551615", "text", "x" * 40_000)
META_VALUES = ("", "5", "41", "text")
SEQUENCES = scaled(20)
REQUESTS = 150


STATS_COUNTERS = re.compile(
    rb"STAT ((?:cmd|get|touch|delete|incr|decr|cas|store)_(?:(?!expired|flushed)\w)+ \d+)"
)
VARIABLE_FIELDS = re.compile(rb"(la|cas|size)=\d+")
"""Fields of `metadump` output that depend on the time or the server."""

Wires = tuple[MemcachedWire, MemcachedWire]


@contextmanager
def start_both_servers(*options: str) -> Iterator[Wires]:
    """Start a node and a memcached, passing ``options`` to memcached, and yield a connection to each."""
    program = shutil.which("memcached")
    if program is None:
        pytest.skip("memcached is not installed (Debian: apt install memcached)")
    with engine_ports() as (ours, _), memcached_port(program, *options) as theirs:
        pair = MemcachedWire(ours), MemcachedWire(theirs)
        yield pair
        for wire in pair:
            wire.close()


@pytest.fixture(scope="module")
def wires() -> Iterator[Wires]:
    with start_both_servers() as pair:
        yield pair


@pytest.fixture
def new_wires() -> Iterator[Wires]:
    """Connections to fresh servers. memcached's LRU maintainer is off, so its dumps list all items
    immediately.
    """
    with start_both_servers("-o", "no_lru_maintainer") as pair:
        yield pair


def text_request(rng: random.Random, values: Sequence[str] = TEXT_VALUES) -> str:
    """Generate a random text protocol request."""
    key = rng.choice(KEYS)
    value = rng.choice(values)
    exptime = rng.choice((0, 0, 0, 1_000, 2_592_000, 2_592_001, -1))
    store = f"{key} {rng.choice((0, 1, 4_294_967_295))} {exptime} {len(value)}"
    noreply = rng.choice(("", "", "", " noreply"))
    keys = " ".join(rng.choices(KEYS, k=rng.randrange(1, 5)))
    return rng.choice(
        (
            *(f"{name} {store}{noreply}\r\n{value}" for name in ("set", "set", "add", "replace")),
            *(f"{name} {store}\r\n{value}" for name in ("append", "prepend") if len(value) < 100),
            f"cas {store} %N\r\n{value}",
            f"get {keys}",
            f"gets {key}",
            f"gat {exptime} {keys}",
            f"touch {key} {exptime}{noreply}",
            f"{rng.choice(('incr', 'decr'))} {key} {rng.choice((0, 1, 7, 10_000_000_000))}",
            f"delete {key}{rng.choice(('', ' 0', ' noreply', ' 5'))}",
            f"{rng.choice(('get', 'incr', 'touch', 'nosuch', 'cas', 'verbosity', 'flush_all x'))}",
            "flush_all",
        )
    )


def meta_request(rng: random.Random, values: Sequence[str] = META_VALUES) -> str:
    """Generate a random meta protocol request."""
    key, counter = rng.choice(KEYS), rng.choice(COUNTERS)
    value = rng.choice(values)

    def flags(choices: str) -> str:
        words = choices.split()
        chosen = rng.sample(words, rng.randrange(min(5, len(words))))
        return "".join(f" {flag}" for flag in chosen)

    return rng.choice(
        (
            f"mg {key}{flags('v s f k q Oabc c N100 T0 T900 R2000 u t')}",
            f"mg {key} v{flags('s f k q Oabc c N100 R2000')}",
            f"ms {key} {len(value)}{flags('F5 T900 k Oab c MS ME MA MP MR q C%N')}\r\n{value}",
            f"md {key}{flags('q I T900 k Oab C%N')}",
            f"ms {counter} 3{flags('F5 T900 k c')}\r\n500",
            f"ma {counter}{flags('N0 J130 D5 v c t k Oab')}",
            f"ma {counter} {rng.choice(('MD', 'MI', 'M-', 'MX'))}{flags('D1 v q')}",
            f"mg {counter}{flags('v c t f')}",
            f"{rng.choice(('mn', 'mg', 'ms a', 'mg a z', 'mg a v v'))}",
        )
    )


@pytest.mark.parametrize("seed", range(SEQUENCES))
def test_generated_requests_get_identical_replies(wires: Wires, seed: int) -> None:
    rng = random.Random(seed)
    generate = text_request if seed % 2 else meta_request
    history: list[str] = []
    for wire in wires:
        assert wire.exchange(b"flush_all\r\n") == b"OK\r\n"
    for _ in range(REQUESTS):
        request = rng.choice((generate, generate, generate, text_request))(rng)
        history.append(request[:100])
        ours, theirs = (wire.exchange(request.encode() + b"\r\n") for wire in wires)
        assert ours == theirs, "\n".join(history[-12:])


def test_admin_commands_and_edge_cases_get_identical_replies(new_wires: Wires) -> None:
    long = "x" * 2_000_000
    for request in (
        "set k 5 0 3\r\n 12",
        "incr k 1",
        "set k 5 0 6\r\n+7 abc",
        "incr k 1",
        "set k 5 0 2\r\nx1",
        "incr k 1",
        "stats cachedump 1 0",
        "stats cachedump 2 10",
        "stats cachedump 1",
        "stats cachedump x 1",
        "stats cachedump 64 1",
        "slabs reassign 1 2",
        "slabs reassign 1 1",
        "slabs reassign x 1",
        "slabs reassign 1",
        f"ms k {len(long)} k Oab\r\n{long}",
        "get k",
        "set k 5 0 1\r\n1",
        f"set k 0 0 {len(long)}\r\n{long}",
        "get k",
        "set k 5 0 1\r\n1",
        "flush_all 100",
        "get k",
        "flush_all 1",
        "get k",
    ):
        ours, theirs = (
            VARIABLE_FIELDS.sub(rb"\1=N", wire.exchange(request.encode() + b"\r\n")) for wire in new_wires
        )
        assert ours == theirs, request[:100]


def test_dalli_style_requests_get_identical_replies(new_wires: Wires) -> None:
    key = "c2NobMO8c3NlbA=="
    for request in (
        *("flush_all 0", "ms k 2 c F1 T300 MS\r\nab", "mg k v f", "mg k v f c", "mg none v f c"),
        *("ms k 2 c F0 C%N T300 MS\r\ncd", "ms k 2 c F0 C%N T300 MS\r\nef", "ms k 2 c F0 ME\r\ngh"),
        *("ms new 2 c F0 MR\r\nij", "ms k 1 MA\r\n!", "ms k 1 MP\r\n>", "ms none 1 MP\r\n>"),
        *("ms a 1 c F0 T300 MS q\r\n1\r\nms b 1 c F0 T300 MS q\r\n2\r\nmn",),
        "\r\n".join([f"mg {name} v f k q s" for name in ("a", "none", "b", "k")] + ["mn"]),
        *("mg k v f T100", "mg none v f T100", "mg k T100", "mg none T100"),
        *("ma n v D1 J10 N300 MI", "ma n v D5 MI", "ma n v D100 MD", "ma none v D1 MI", "ma a v D1 q MI"),
        *(f"ms {key} 1 c b F1 T300 MS\r\nx", f"mg {key} v f b", f"mg {key} v f b k q s\r\nmn", f"md {key} b"),
        *("mg k v f c", "md k C1", "md k C%N", "md k", "md a q\r\nmd a q\r\nmn"),
    ):
        ours, theirs = (wire.exchange(request.encode() + b"\r\n") for wire in new_wires)
        assert ours == theirs, request


def test_noreply_is_honoured_only_by_commands_that_support_it(new_wires: Wires) -> None:
    for request in (
        *("nosuch", "stats", "mn", "get", "mg k", "ms k", "delete", "delete k", "delete k 0 0", "incr"),
        *("incr k", "incr k 1 1", "touch k", "set k 0", "set k 0 0", "cas k 0 0", "verbosity", "verbosity 1"),
        *("verbosity 1 1", "flush_all", "flush_all 0", "flush_all 0 0", "lru_crawler", "slabs", "shutdown"),
    ):
        ours, theirs = (wire.exchange(f"{request} noreply\r\n".encode()) for wire in new_wires)
        assert ours == theirs, request


@pytest.mark.parametrize("group", ["items", "slabs"])
def test_slab_stats_have_same_fields_as_memcached(wires: Wires, group: str) -> None:
    def names(wire: MemcachedWire) -> set[bytes]:
        wire.exchange(b"set k 0 0 1\r\nv\r\n")
        reply = wire.exchange(f"stats {group}\r\n".encode())
        return set(re.findall(rb"STAT (?:items:)?(?:\d+:)?(\w+) \d+\r\n", reply))

    ours, theirs = map(names, wires)
    assert ours == theirs


def test_metadump_output_matches_memcached(new_wires: Wires) -> None:
    for wire in new_wires:
        wire.exchange(b"set key:1 0 0 1\r\na\r\n")
    ours, theirs = (
        VARIABLE_FIELDS.sub(rb"\1=N", wire.list(b"lru_crawler metadump all\r\n")) for wire in new_wires
    )
    assert ours == theirs


def test_stats_counters_match_memcached(new_wires: Wires) -> None:
    for request in (
        *("mn", "ms a 1\r\na", "mg a v", "mg none v", "touch a 100", "touch none 100", "gat 100 a none"),
        *("mg a T100 v", "mg none T100 v", "mg a u", "mg none u", "mg new N100 v", "mg new N100 v", "me a"),
        *("me none", "set b 0 0 1\r\n1", "add b 0 0 1\r\n1", "append b 0 0 1\r\n1", "get b none a", "gets b"),
        *("incr b 1", "decr b 1", "incr none 1", "decr none 1", "ma b", "ma b MD", "ma none", "ma none MD"),
        *("ma n N0", "cas b 0 0 1 1\r\n1", "cas none 0 0 1 1\r\n1", "gets b", "cas b 0 0 1 %N\r\n1"),
        *("ms b 1 C1\r\n1", "ms none 1 C1\r\n1", "md a I", "md a", "md a", "delete b", "delete b"),
        *(f"set b 0 0 2000000\r\n{'x' * 2_000_000}", "flush_all", "flush_all 100"),
    ):
        for wire in new_wires:
            wire.exchange(request.encode() + b"\r\n")
    ours, theirs = (sorted(STATS_COUNTERS.findall(wire.exchange(b"stats\r\n"))) for wire in new_wires)
    assert ours == theirs


def test_stats_conns_format_matches_memcached(new_wires: Wires) -> None:
    def normalized_conns(wire: MemcachedWire) -> list[bytes]:
        reply = re.sub(rb"(?<=[ :])\d+", b"N", wire.exchange(b"stats conns\r\n"))
        return reply.splitlines()[-5:]

    ours, theirs = map(normalized_conns, new_wires)
    assert ours == theirs


@pytest.mark.parametrize(
    "request_line",
    ["touch k 99", "gat 99 k", "get k", "mg k", "mg k u", "incr k 1", "ma k", "md k I"],
)
def test_fetched_flag_matches_memcached(wires: Wires, request_line: str) -> None:
    for wire in wires:
        wire.exchange(f"set k 0 0 2\r\n10\r\n{request_line}\r\n".encode())
    ours, theirs = (wire.exchange(b"mg k h u\r\n") for wire in wires)
    assert ours == theirs


@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lrm", "allkeys-lfu", "allkeys-s3fifo"])
def test_last_access_is_reported_only_if_the_eviction_policy_tracks_it(policy: str) -> None:
    settings = {"maxmemory-policy": policy}
    with engine_ports(None, **settings) as (port, _), closing(MemcachedWire(port)) as wire:
        wire.exchange(b"set k 0 0 1\r\nv\r\n")
        for request in (b"mg k l s", b"me k", b"lru_crawler metadump all"):
            reply = wire.exchange(request + b"\r\n")
            assert re.search(rb" s1| size=", reply)
            assert bool(re.search(rb" l(a=)?\d", reply)) == (policy == "allkeys-lru"), reply
