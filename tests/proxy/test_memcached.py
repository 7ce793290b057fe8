"""A memcached port that serves the cluster gives the same replies as a real memcached."""

import random
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing

import pymemcache
import pytest
from differential import test_memcached as text
from differential import test_memcached_binary as binary
from differential.examples import scaled
from differential.memcached_pair import MemcachedWire
from differential.test_memcached_binary import BinaryWire, Op, Request, store
from proxy.clusters import HOST, ProxiedCluster, connect, proxied_cluster

KEYS = [f"key:{number}" for number in range(200)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    with proxied_cluster(nodes=3) as running:
        yield running


@pytest.fixture
def wires(cluster: ProxiedCluster, memcached: int) -> Iterator[text.Wires]:
    """Text protocol connections to the proxy and to memcached, both flushed."""
    with closing(MemcachedWire(cluster.memcached_port)) as ours, closing(MemcachedWire(memcached)) as theirs:
        assert_same_replies((ours, theirs), "flush_all")
        yield ours, theirs


@pytest.fixture
def binary_wires(cluster: ProxiedCluster, memcached: int) -> Iterator[binary.Wires]:
    """Binary protocol connections to the proxy and to memcached, both flushed."""
    with ExitStack() as stack:
        pair = [
            stack.enter_context(closing(BinaryWire(port))) for port in (cluster.memcached_port, memcached)
        ]
        for wire in pair:
            assert wire.exchange(Request(Op.FLUSHQ)) == []
        yield pair


def assert_same_replies(wires: text.Wires, *requests: str) -> None:
    """Pipeline the requests to both servers and compare the replies."""
    ours, theirs = (wire.exchange("".join(f"{each}\r\n" for each in requests).encode()) for wire in wires)
    assert ours == theirs, [request[:100] for request in requests]


def sets(keys: list[str], suffix: str = "") -> list[str]:
    return [f"set {key} 5 0 {len(key)}{suffix}\r\n{key}" for key in keys]


@pytest.mark.parametrize("seed", range(scaled(18)))
def test_generated_text_and_meta_requests_match_memcached(wires: text.Wires, seed: int) -> None:
    text.test_generated_requests_get_identical_replies(wires, seed)


@pytest.mark.parametrize("seed", range(scaled(12)))
def test_generated_pipelines_match_memcached(wires: text.Wires, seed: int) -> None:
    rng = random.Random(seed)
    generated = (rng.choice((text.text_request, text.meta_request))(rng) for _ in range(300))
    # A pipeline cannot use a CAS token from one of its own replies.
    requests = [request for request in generated if "%N" not in request and len(request) < 1_000]
    for start in range(0, len(requests), 25):
        assert_same_replies(wires, *requests[start : start + 25])


def test_dalli_style_requests_match_memcached(wires: text.Wires) -> None:
    text.test_dalli_style_requests_get_identical_replies(wires)


@pytest.mark.parametrize("key", ["login", "auth"])
@pytest.mark.parametrize("value", [b"default theme", b"ada lovelace"])
def test_first_set_with_noreply_is_stored_although_it_resembles_a_login(
    cluster: ProxiedCluster, key: str, value: bytes
) -> None:
    with closing(pymemcache.Client((HOST, cluster.memcached_port))) as cache:
        cache.set(key, value, noreply=True)
        assert cache.get(key) == value


def test_noreply_matches_memcached(wires: text.Wires) -> None:
    for request in (
        *("nosuch", "mn", "get", "mg k", "delete", "delete k", "delete k 0 0", "incr k", "incr k 1"),
        *("incr k 1 1", "touch k", "touch k 1", "set k 0 0", "verbosity 1", "flush_all 0", "flush_all 0 0"),
    ):
        assert_same_replies(wires, f"{request} noreply")


@pytest.mark.parametrize(
    "request_line", ["lru_crawler metadump all", "stats cachedump 1 0", "cache_memlimit 1", "shutdown"]
)
def test_unsupported_request_gets_an_error(wires: text.Wires, request_line: str) -> None:
    assert wires[0].exchange(f"{request_line}\r\n".encode()).startswith(b"CLIENT_ERROR ")
    assert_same_replies(wires, *sets(["k"]), "get k")


@pytest.mark.parametrize("command", ["get", "gets", "gat 1000", "gats 1000"])
def test_multi_get_across_slots_returns_items_in_request_order(wires: text.Wires, command: str) -> None:
    assert_same_replies(wires, *sets(KEYS[::2], " noreply"))
    for keys in (KEYS, KEYS[::-1], KEYS[:6] * 3, KEYS[1::2], [*KEYS[:6], "k" * 251]):
        assert_same_replies(wires, f"{command} {' '.join(keys)}")


def test_quiet_meta_requests_are_complete_before_the_noop_reply(wires: text.Wires) -> None:
    assert_same_replies(wires, *(f"ms {key} 1 q\r\nv" for key in KEYS[::3]), "mn")
    assert_same_replies(wires, *(f"mg {key} v k q" for key in KEYS), "mn")
    assert_same_replies(wires, *(f"md {key} k q" for key in KEYS), "mn")


def test_base64_key_addresses_the_same_item_as_the_plain_key(wires: text.Wires) -> None:
    assert_same_replies(wires, *sets(["a", "b", "c"]), "mg YQ== b v", "mg Yg== b v", "md Yw== b", "get a b c")


@pytest.mark.parametrize("flush", ["flush_all", "flush_all noreply"])
def test_flush_all_covers_all_shards_in_pipeline_order(wires: text.Wires, flush: str) -> None:
    assert_same_replies(wires, *sets(KEYS, " noreply"), flush, *sets(KEYS[:9]), f"get {' '.join(KEYS)}")


def test_oversized_and_malformed_items_match_memcached(wires: text.Wires) -> None:
    large = "x" * 2_000_000
    for request in (
        *(f"set k 0 0 {len(large)}\r\n{large}", f"ms k {len(large)} k Oab\r\n{large}"),
        *("set k 0 0 1\r\ntoo long", "set k 0 0 -1", "ms k x", "", "nosuch k"),
    ):
        assert_same_replies(wires, *sets(["k"]))
        assert_same_replies(wires, request)
        assert_same_replies(wires, "get k")


def test_stats_are_summed_over_the_shards(wires: text.Wires) -> None:
    assert_same_replies(wires, "stats reset")
    assert_same_replies(wires, *sets(KEYS[::2]), f"get {' '.join(KEYS)}", "delete a", "incr b 1", "touch c 1")
    ours, theirs = (wire.exchange(b"stats\r\n") for wire in wires)
    assert sorted(text.STATS_COUNTERS.findall(ours)) == sorted(text.STATS_COUNTERS.findall(theirs))
    assert b"STAT curr_items %d\r\n" % len(KEYS[::2]) in ours


@pytest.mark.parametrize("seed", range(scaled(6)))
def test_generated_binary_requests_match_memcached(binary_wires: binary.Wires, seed: int) -> None:
    binary.test_generated_requests_get_identical_responses(binary_wires, seed)


def test_binary_edge_cases_match_memcached(binary_wires: binary.Wires) -> None:
    binary.test_edge_cases_get_identical_responses(binary_wires)


def test_quiet_binary_pipeline_across_slots_matches_memcached(binary_wires: binary.Wires) -> None:
    keys = [key.encode() for key in KEYS]
    requests = [store(Op.SETQ, key, key) for key in keys[::2]] + [
        store(Op.ADDQ, key, b"") for key in keys[::3]
    ]
    requests += [Request(Op.GETKQ, key) for key in keys]
    frames = b"".join(request.encode(opaque) for opaque, request in enumerate(requests))
    ours, theirs = (wire.send(frames) for wire in binary_wires)
    assert ours == theirs


@pytest.mark.parametrize("name", binary.FINAL_FRAMES)
def test_quit_and_malformed_frames_close_the_connection(binary_wires: binary.Wires, name: str) -> None:
    binary.test_quit_and_malformed_frames_close_the_connection_identically(binary_wires, name)


@pytest.mark.extended("the comparisons with memcached in this file")
@pytest.mark.parametrize("protocol", ["-a", "-b"], ids=["text", "binary"])
def test_memccapable_passes(cluster: ProxiedCluster, protocol: str) -> None:
    program = shutil.which("memccapable")
    if program is None:
        pytest.skip("memccapable is not installed (Debian: apt install libmemcached-tools)")
    command = [program, "-h", HOST, "-p", str(cluster.memcached_port), "-t", "30", protocol]
    result = subprocess.run(command, capture_output=True, text=True, timeout=100, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


def test_items_are_spread_over_the_shards_and_visible_to_redis_clients(cluster: ProxiedCluster) -> None:
    cluster.flush()
    with closing(pymemcache.Client((HOST, cluster.memcached_port))) as cache, connect(cluster.port) as client:
        assert cache.set_many({key: key for key in KEYS}, noreply=False) == []
        assert client.mget(KEYS) == [key.encode() for key in KEYS]
    for node in cluster.primaries():
        with connect(node.port) as client:
            assert client.dbsize() > 0
