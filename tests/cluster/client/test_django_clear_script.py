"""The script of the Django backend's `clear` has the effect of the scan, which replaces it when it fails."""

import asyncio
import itertools
import random
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from client_servers.django_backend import url
from client_servers.valkey import send_command
from support.waiting import wait_until

from pycluster.client import Cluster, key_slot
from pycluster.client.locks.plain_locking import MARKER_PREFIX, TOKEN_PREFIX, marker_key
from pycluster.client.patterns.django import ClusterCache, backend, clear_script
from pycluster.client.patterns.django.deletion import KeyDeletion
from pycluster.client.patterns.django.options import _parsed
from pycluster.client.patterns.steps.steps import SendAll
from pycluster.client.patterns.values.envelope import FLAG_MULTIPART, FOREVER_MS, LoadLock, pack_envelope
from pycluster.supervisor.testing.local_cluster import LocalCluster

VALUE = pack_envelope(b"1", code=ord("j"), fresh_until_ms=FOREVER_MS)
STRINGS = [
    VALUE,
    VALUE[:17],
    VALUE + bytes(2_000),
    VALUE + bytes(clear_script.VALUE_BYTES_MAX),
    pack_envelope(b"1", code=ord("j"), fresh_until_ms=1),
    pack_envelope(b"0" * 16 + b"\0\1", code=ord("j"), flags=FLAG_MULTIPART, fresh_until_ms=FOREVER_MS),
    LoadLock(b"t" * 16).raw,
    *(b"", b"7", b"-7", b"-", b"7\n", b"text", b"lock:owner", b"1" * 15, b"1" * 16, b"1" * 17, b"1" * 32),
    TOKEN_PREFIX.encode() + b"a" * 16,
]
KEY_FORMS = [
    *("{prefix}:1:{name}", "{prefix}:-20:{name}", "{prefix}:1:{{tag}}{name}", "{prefix}:1:{{t}}{name}:fence"),
    *("{prefix}:1:}}{name}", "{prefix}:\N{ARABIC-INDIC DIGIT ONE}:{name}", "{prefix}:admin:1:{name}"),
    *("{prefix}::{name}", "{prefix}:1{name}", "{prefix}x:1:{name}", "x{prefix}:1:{name}"),
]
SLOT = key_slot(b"moving")


@pytest.fixture(autouse=True)
def forget_refusals() -> Iterator[None]:
    yield
    _parsed.clear()


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    """A private cluster, as these tests compare the whole keyspace."""
    with LocalCluster(nodes=2, replicas=0, cache_port=0) as running:
        yield running


@pytest.fixture
def client(cluster: LocalCluster) -> Iterator[Cluster[bytes]]:
    with Cluster(*cluster.address) as connected:
        connected.flushall()
        yield connected


@pytest.fixture
def outcomes(monkeypatch: pytest.MonkeyPatch) -> list[bool]:
    """Whether each attempt of the script has completed its `clear`."""

    def record(*args: Any) -> Any:
        results.append((yield from clear_script.clear_by_script(*args)))
        return results[-1]

    results: list[bool] = []
    monkeypatch.setattr(backend, "clear_by_script", record)
    return results


@pytest.fixture(params=["blocking", "async"])
def clear(request: pytest.FixtureRequest) -> Callable[[ClusterCache], None]:
    return ClusterCache.clear if request.param == "blocking" else lambda cache: asyncio.run(cache.aclear())


def site(location: str, prefix: str = "site", **options: Any) -> ClusterCache:
    return ClusterCache(location, {"KEY_PREFIX": prefix, "OPTIONS": options})


@pytest.mark.parametrize("prefix", ["", "s\N{LATIN SMALL LETTER E WITH ACUTE}[1]%", "{site}"])
def test_script_and_scan_leave_the_same_keys(cluster, client, outcomes, prefix):
    strings = {}
    for name, (form, raw, marker) in enumerate(itertools.product(KEY_FORMS, STRINGS, ("", "own", "old"))):
        strings[key := form.format(prefix=prefix, name=f"k{name}").encode()] = raw
        if marker and (marked := marker_key(key)):
            strings[marked] = MARKER_PREFIX.encode() + (raw if marker == "own" else b"other")
    cache, remaining = site(cluster.url, prefix), []
    for uses_script in (True, False):
        client.mset(strings)
        client.rpush(cache.make_key("list"), "item")
        cache._values.may_clear_by_script = uses_script
        cache.clear()
        remaining.append(set(client.keys()))
    assert outcomes == [True]
    assert remaining[0] == remaining[1]
    assert 0 < len(remaining[0]) < len(strings)


def test_script_deletes_ordinary_values_and_leaves_large_ones_to_the_client(
    cluster, client, clear, monkeypatch
):
    cache, left = site(cluster.url, serializer="pickle"), []
    cache.set_many({f"text{n}": "text" for n in range(1_200)} | {"number": 7})
    cache.set("large", random.Random(0).randbytes(clear_script.VALUE_BYTES_MAX))
    cache.cached(60, key="result")(lambda: 1)()
    add = KeyDeletion.add

    def record(deletion, key):
        left.append(key)
        return add(deletion, key)

    monkeypatch.setattr(KeyDeletion, "add", record)
    clear(cache)
    assert (left, client.keys("site:1:*")) == (["site:1:large"], [])


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        ("", [True] * 3),
        ("-@scripting", [False]),
        ("-clusterscan +info +cluster|nodes +cluster|info", [False]),
    ],
)
def test_refused_script_is_tried_once(cluster, client, outcomes, rules, expected):
    allowed = f"reset on >secret ~site:* +@read +@write +@scripting -@dangerous +cluster|slots {rules}"
    client.execute_all("ACL", "SETUSER", "site", *allowed.split(), replicas=True)
    cache = site(cluster.url, username="site", password="secret")
    for _ in range(3):
        cache.set_many({"text": "text", "number": 7})
        cache.clear()
        assert client.keys() == []
    assert outcomes == expected


def test_cache_port_and_key_functions_use_only_the_scan(cluster, client, outcomes):
    custom = ClusterCache(cluster.url, {"KEY_FUNCTION": lambda key, _, version: f"app/{version}/{key}"})
    for cache in (site(url(cluster.cache_address)), custom):
        cache.set_many({f"text{n}": "text" for n in range(20)})
        cache.clear()
        assert (client.keys(), outcomes) == ([], [])


def test_full_cache_can_be_cleared(cluster, client):
    cache = site(cluster.url)
    cache.set_many({f"text{n}": "text" for n in range(20)})
    client.config_set("maxmemory-policy", "noeviction")
    client.config_set("maxmemory", 1)
    try:
        cache.clear()
        assert client.keys() == []
    finally:
        client.config_set("maxmemory", 0)


def shards(client: Cluster[bytes]) -> tuple[Any, Any]:
    """Return the primary of `SLOT`, and the other primary."""
    client.execute_all("PING")  # reloads the slot table
    source = client.primary_of("moving")
    return source, next(node for node in client.primaries if node != source)


def migrate(_cluster: LocalCluster, client: Cluster[bytes]) -> None:
    source, target = shards(client)
    target_id = send_command(target, "CLUSTER", "MYID")
    command = ("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target_id)
    assert send_command(source, *command) == b"OK"
    wait_until(lambda: shards(client)[0] == target, "the migration")


def start_key_by_key_migration(_cluster: LocalCluster, client: Cluster[bytes]) -> None:
    source, target = shards(client)
    source_id, target_id = (send_command(node, "CLUSTER", "MYID") for node in (source, target))
    assert send_command(target, "CLUSTER", "SETSLOT", SLOT, "IMPORTING", source_id) == b"OK"
    assert send_command(source, "CLUSTER", "SETSLOT", SLOT, "MIGRATING", target_id) == b"OK"
    keys = send_command(source, "CLUSTER", "GETKEYSINSLOT", SLOT, 100)
    assert send_command(source, "MIGRATE", *target, "", 0, 60_000, "KEYS", *keys) == b"OK"


def crash(cluster: LocalCluster, client: Cluster[bytes]) -> None:
    replicated = client.pipeline().set("{moving}:other", 1).delete("{moving}:other")
    replicated.execute_command("WAIT", 1, 0)
    replicated.execute()
    cluster.kill(shards(client)[0].port)


def crash_and_lose_deletions(cluster: LocalCluster, client: Cluster[bytes]) -> None:
    """Give the new primary the keys that it would still have if its replication had lagged."""
    crash(cluster, client)
    site(cluster.url, timeout_s=60).set_many({f"k{n}": "text" for n in range(200)})


@pytest.mark.extended
@pytest.mark.parametrize("event", [migrate, start_key_by_key_migration, crash, crash_and_lose_deletions])
def test_clear_is_complete_after_an_event_between_two_pages(event, clear, monkeypatch):
    def send_all(requests):
        # The second page of the slot has a cursor that is valid only in the first page's process.
        if next(pages) == 1:
            event(cluster, client)
            events.append(event)
        return SendAll(requests)

    pages, events = itertools.count(), list[Any]()
    monkeypatch.setattr(clear_script, "SendAll", send_all)
    with LocalCluster(nodes=4, replicas=1) as cluster, Cluster(*cluster.address, timeout_s=60) as client:
        cache = site(cluster.url, timeout_s=60)
        keys = [f"{{moving}}{n}" for n in range(4 * clear_script.PAGE_KEYS)] + [f"k{n}" for n in range(200)]
        cache.set_many(dict.fromkeys(keys, "text"))
        with cache.lock("{moving}job", timeout=600) as held:
            clear(cache)
            assert (events, cache.get_many(keys)) == ([event], {})
            held.check()
            assert client.exists(cache.make_key("{moving}job"))
