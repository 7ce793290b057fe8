"""A deletion that returned without an error has happened, or will."""

import asyncio
import contextlib
import signal
import subprocess
import sys
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest.mock import Mock, patch

import anyio
import pytest
from client_servers.django_backend import BACKEND, url
from client_servers.valkey import StandaloneValkey, send_command
from django.contrib.sessions.backends.cache import SessionStore
from django.test import override_settings
from support.forks import FORKS, run_in_child
from support.type_checkers import CHECKOUT
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster, ClusterError, DeadlineExceededError
from pycluster.client.patterns import AsyncCache, AsyncWriteThrough, Cache, dropped_invalidations
from pycluster.client.patterns.django import ClusterCache, add_markers, plain_values, suppressed_adds
from pycluster.client.patterns.drivers import deletion_queue, deletion_replay
from pycluster.client.patterns.drivers.deletion_queue import DELETIONS, QUEUED, target_of
from pycluster.client.patterns.steps.steps import Sleep, Steps
from pycluster.client.routing import circuit_breaker

type Call = Callable[[Any], object]

LENIENT = {"ignore_exceptions": True}
DELETING_CALLS: dict[str, Call] = {
    "delete": lambda cache: cache.delete("key"),
    "adelete": lambda cache: asyncio.run(cache.adelete("key")),
    "delete_many": lambda cache: cache.delete_many(["key", "missing"]),
    "adelete_many": lambda cache: asyncio.run(cache.adelete_many(["key"])),
    "invalidate": lambda cache: cache.invalidate("tag"),
    "ainvalidate": lambda cache: asyncio.run(cache.ainvalidate("tag")),
    "set": lambda cache: cache.set("key", "new"),
    "aset": lambda cache: asyncio.run(cache.aset("key", "new")),
    "set_many": lambda cache: cache.set_many({"key": "new"}),
    "aset_many": lambda cache: asyncio.run(cache.aset_many({"key": "new"})),
    "set without a lifetime": lambda cache: cache.set("key", "new", 0),
    "expire at once": lambda cache: cache.expire("key", 0),
    "delete after get_or_set": lambda cache: (cache.get_or_set("key", "loaded"), cache.delete("key")),
}


@pytest.fixture(scope="module")
def server() -> Iterator[StandaloneValkey]:
    with StandaloneValkey() as valkey:
        yield valkey


@pytest.fixture
def cache(server: StandaloneValkey, monkeypatch: pytest.MonkeyPatch) -> ClusterCache:
    """A backend with its own clients and keys, in which "key" has the value "old" and the tag "tag"."""
    monkeypatch.setattr(deletion_replay, "INTERVAL_MS", 5)
    monkeypatch.setattr(circuit_breaker, "COOLDOWN_MS_MIN", 600_000)
    backend = make_backend(server, uuid.uuid4().hex, LENIENT)
    assert backend.set("key", "old", tags=["tag"])
    return backend


@pytest.fixture
def no_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(deletion_replay, "replay_in_background", Mock())


def make_backend(server: StandaloneValkey, prefix: str, options: dict[str, Any]) -> ClusterCache:
    return ClusterCache(
        url(server.address), {"KEY_PREFIX": prefix, "OPTIONS": {"client_name": prefix, **options}}
    )


@contextlib.contextmanager
def refusing_writes(server: StandaloneValkey) -> Iterator[None]:
    """Let writes fail with NOREPLICAS, while reads succeed."""
    send_command(server.address, "CONFIG", "SET", "min-replicas-to-write", 1)
    try:
        yield
    finally:
        send_command(server.address, "CONFIG", "SET", "min-replicas-to-write", 0)


def is_stored(server: StandaloneValkey, cache: ClusterCache, key: str = "key") -> bool:
    """Return whether another process would find the value and its tag."""
    names = cache.make_key(key), f"{cache.key_prefix}:tag:tag"
    return bool(send_command(server.address, "EXISTS", *names) == len(names))


def open_breakers(cache: ClusterCache) -> None:
    for client in (cache._client, cache._aclient):
        client.breaker.trip(cache.make_key("key"))


@pytest.mark.parametrize("name", DELETING_CALLS)
def test_refused_deletion_is_replayed_in_the_background(server, cache, name):
    drops = dropped_invalidations()
    with refusing_writes(server):
        DELETING_CALLS[name](cache)
        assert is_stored(server, cache)
        assert (cache.get("key"), asyncio.run(cache.aget("key")), cache.get_many(["key"])) == (None, None, {})
    wait_until(lambda: not QUEUED, "the replay")
    assert (is_stored(server, cache), dropped_invalidations()) == (False, drops)


@pytest.mark.parametrize("name", DELETING_CALLS)
def test_replay_does_not_wait_for_the_circuit_breaker(server, cache, name):
    open_breakers(cache)
    DELETING_CALLS[name](cache)
    wait_until(lambda: not is_stored(server, cache), "the replay")


@pytest.mark.extended
def test_deletion_reaches_a_server_that_was_suspended(server, cache, restore_outage_budget):
    restore_outage_budget()
    server.server.process.send_signal(signal.SIGSTOP)
    try:
        assert cache.get("key") is None  # opens the circuit breaker, so the deletion is not sent
        cache.delete("key")
    finally:
        server.server.process.send_signal(signal.SIGCONT)
    wait_until(lambda: not is_stored(server, cache), "the replay")


@pytest.mark.parametrize("options", [LENIENT, {}])
@pytest.mark.parametrize("deletion", ["delete", "invalidate"])
@pytest.mark.parametrize(
    "read",
    [
        lambda cache: cache.get("key"),
        lambda cache: asyncio.run(cache.aget("key")),
        lambda cache: cache.get_many(["key"]),
        lambda cache: cache.has_key("key"),
        lambda cache: cache.ttl("key"),
        lambda cache: cache.touch("key"),
        lambda cache: not cache.add("key", "new"),
    ],
)
def test_every_alias_replays_a_deletion_before_it_uses_the_key(
    server, cache, no_thread, options, deletion, read
):
    with refusing_writes(server):
        DELETING_CALLS[deletion](cache)
    assert not read(make_backend(server, cache.key_prefix, {"timeout_s": 30, **options}))
    assert not QUEUED


def test_queued_key_is_not_listed_and_fails_strict_reads_until_its_replay(server, cache, no_thread):
    cache.set("other", 1)
    strict = make_backend(server, cache.key_prefix, {})
    with refusing_writes(server):
        cache.delete("key")
        assert (cache.keys(), cache.get_many(["key", "other"]), strict.get("other")) == (
            ["other"],
            {"other": 1},
            1,
        )
        with pytest.raises(ClusterError, match="NOREPLICAS"):
            strict.get("key")


@pytest.mark.parametrize("is_async", [False, True])
def test_whole_shard_is_replayed_before_it_is_read_again(server, cache, no_thread, is_async):
    cache.set("other", 1)
    client = cache._aclient if is_async else cache._client
    assert asyncio.run(cache.aget("other")) == 1
    open_breakers(cache)
    cache.delete("key")
    outages = client._executor.router.outages
    outages |= dict.fromkeys(outages, 0)  # the probe is due
    assert (asyncio.run(cache.aget("other")) if is_async else cache.get("other")) == 1
    assert not is_stored(server, cache)


def test_later_write_is_not_deleted(server, cache, no_thread):
    with refusing_writes(server):
        cache.delete("key")
    assert (cache.set("key", "new"), len(QUEUED), cache.get("key")) == (True, 0, "new")


def test_caller_waits_for_a_replay_in_progress(server, cache, no_thread):
    with refusing_writes(server):
        cache.delete("key")
    target, keys = target_of(cache._client), [cache.make_key("key")]
    first, second = DELETIONS.replay(target, keys, 0), DELETIONS.replay(target, keys, 60_000)
    assert not isinstance(next(first), Sleep)
    assert isinstance(next(second), Sleep)
    first.close()  # as after a cancellation
    assert not isinstance(next(second), Sleep)
    second.close()


@pytest.mark.parametrize("by_tag", [False, True])
def test_cached_function_returns_no_invalidated_result(server, cache, no_thread, by_tag):
    results = iter(range(3))
    function = cache.cached(60, key="result", tags=["tag"])(lambda: next(results))
    assert function() == function() == 0
    with refusing_writes(server):
        cache.invalidate("tag") if by_tag else function.invalidate()
        assert function() == 1
    assert function() == function() == 2


def test_queued_deletion_drops_the_local_copy(server, cache, no_thread):
    near = make_backend(server, cache.key_prefix, {**LENIENT, "near_cache": {"hot_reads": 0}})
    wait_until(lambda: near.get("key") == "old" and bool(near.near_cache), "the local copy")
    open_breakers(near)
    near.delete("key")
    assert near.get("key") is None


def test_logout_during_an_outage_ends_the_session(server, cache):
    with override_settings(
        CACHES={"default": {"BACKEND": BACKEND, "LOCATION": url(server.address), "OPTIONS": LENIENT}}
    ):
        session = SessionStore()
        session["user"] = 7
        session.save()
        name = f":1:{session.cache_key}"
        with refusing_writes(server):
            session.flush()
            assert send_command(server.address, "EXISTS", name)
        wait_until(lambda: not send_command(server.address, "EXISTS", name), "the replay")


@pytest.mark.parametrize("options", [LENIENT, {}])
@pytest.mark.parametrize("load", [SessionStore.load, lambda session: asyncio.run(session.aload())])
def test_session_that_django_forgets_after_a_failed_read_is_deleted(server, options, load):
    settings = {"BACKEND": BACKEND, "LOCATION": url(server.address)}
    with override_settings(
        CACHES={"default": {**settings, "OPTIONS": {"client_name": uuid.uuid4().hex, **options}}}
    ):
        session = SessionStore()
        session["user"] = 7
        session.save()
        name = f":1:{session.cache_key}"
        send_command(server.address, "CONFIG", "SET", "replica-serve-stale-data", "no")
        send_command(server.address, "REPLICAOF", "127.0.0.1", 0)
        try:
            assert load(SessionStore(session.session_key)) == {}
        finally:
            send_command(server.address, "REPLICAOF", "NO", "ONE")
        wait_until(lambda: not send_command(server.address, "EXISTS", name), "the replay")


def test_conditional_writes_are_not_queued(server, cache, no_thread):
    cache.set("count", 1)
    with refusing_writes(server):
        cache.add("key", 1), cache.set("key", 1, nx=True), cache.incr("count"), cache.touch("key", 5)
    assert not QUEUED


def test_replay_releases_no_lock(server, cache):
    assert cache.add("mutex", "theirs")
    drops = dropped_invalidations()
    with cache.lock("job", timeout=60) as held, refusing_writes(server):
        assert [cache.add("mutex", "ours"), asyncio.run(cache.aadd("mutex", "ours"))] == [True, True]
        cache.delete("mutex"), cache.delete_many(["mutex"]), cache.delete("job")
        wait_until(lambda: not QUEUED, "the replay")
        assert (cache.get("mutex"), cache.lock("job").locked(), bool(held)) == ("theirs", True, True)
    assert dropped_invalidations() == drops + 2


ACQUIRING_CALLS: dict[str, Call] = {
    "add": lambda cache: cache.add("key", "token", 600),
    "aadd": lambda cache: asyncio.run(cache.aadd("key", "token", 600)),
    "nx": lambda cache: cache.set("key", "token", 600, nx=True),
    "no TTL": lambda cache: cache.add("key", "token", None),
}


def expire(server: StandaloneValkey, cache: ClusterCache) -> None:
    """End the TTL of "key"."""
    send_command(server.address, "DEL", cache.make_key("key"))


def marker_ttl_ms(server: StandaloneValkey, cache: ClusterCache) -> int:
    return int(send_command(server.address, "PTTL", add_markers.marker_key(cache.make_key("key"))))


@pytest.fixture
def as_other_process(server: StandaloneValkey, cache: ClusterCache) -> Callable[[Call], object]:
    """Runs a call without this process's queue, suppressed calls and ID."""

    def run(call: Call) -> object:
        with (
            patch.dict(QUEUED, clear=True),
            patch.dict(suppressed_adds.SUPPRESSED_ADDS, clear=True),
            patch.object(add_markers, "_PROGRAM_ID", "other"),
        ):
            return call(make_backend(server, cache.key_prefix, {**LENIENT, "timeout_s": 30}))

    return run


@pytest.mark.parametrize("release", ["delete", "adelete_many", "set", "expire at once"])
@pytest.mark.parametrize("acquire", ACQUIRING_CALLS)
def test_queued_release_frees_the_callers_own_lock(server, cache, no_thread, acquire, release):
    assert cache.delete("key")
    assert ACQUIRING_CALLS[acquire](cache)
    with refusing_writes(server):
        DELETING_CALLS[release](cache)
    assert (cache.get("key"), len(QUEUED), marker_ttl_ms(server, cache)) == (None, 0, -2)


@pytest.mark.parametrize("acquire", ACQUIRING_CALLS)
@pytest.mark.parametrize(
    ("is_overdue", "releases"),
    [
        (False, ["delete"]),
        (True, ["delete"]),
        (False, ["delete", "delete"]),
        (False, ["set", "adelete_many"]),
    ],
)
def test_queued_release_spares_the_next_holder(
    server, cache, no_thread, as_other_process, acquire, is_overdue, releases
):
    assert cache.delete("key")
    assert cache.add("key", "token", 60)
    if is_overdue:
        expire(server, cache)
    with refusing_writes(server):
        for release in releases:
            DELETING_CALLS[release](cache)
    expire(server, cache)
    assert as_other_process(ACQUIRING_CALLS[acquire])
    assert (len(QUEUED), cache.get("key"), len(QUEUED)) == (1, "token", 0)


def test_release_after_the_ttl_of_a_suppressed_add_is_not_queued(server, cache, no_thread, monkeypatch):
    drops = dropped_invalidations()
    with refusing_writes(server):
        assert cache.add("key", "token", 60)
        monkeypatch.setattr(suppressed_adds, "clock", Mock(monotonic_ms=lambda: sys.maxsize))
        cache.delete("key")
    assert (len(QUEUED), cache.get("key"), dropped_invalidations()) == (0, "old", drops + 1)


def test_value_that_add_has_filled_is_deleted_after_an_overwrite(server, cache, no_thread, as_other_process):
    assert cache.add("row", "ours", 1)
    assert as_other_process(lambda other: other.set("row", "theirs", 600))
    with refusing_writes(server):
        cache.delete("row")
    assert cache.get("row") is None


def test_value_that_another_process_has_added_earlier_is_deleted(server, cache, no_thread, as_other_process):
    assert as_other_process(lambda other: other.add("row", "theirs", 600))
    marker = add_markers.marker_key(cache.make_key("row"))
    added_us, writer = cache._client.get(marker).split(maxsplit=1)
    cache._client.set(marker, b"%d %s" % (int(added_us) - 60_000_000, writer))
    with refusing_writes(server):
        cache.delete("row")
    assert cache.get("row") is None


def test_replay_spares_a_lock_that_is_acquired_between_its_commands(
    server, cache, no_thread, as_other_process, monkeypatch
):
    def find_and_acquire(called_us: dict[str, int]) -> Steps[dict[str, bytes] | None]:
        markers = yield from add_markers.find_not_added(called_us)
        expire(server, cache)
        assert as_other_process(ACQUIRING_CALLS["add"])
        return markers

    monkeypatch.setattr(plain_values, "find_not_added", find_and_acquire)
    with refusing_writes(server):
        cache.delete("key")
    assert cache.get("key") == "token"


@pytest.mark.parametrize(
    ("change", "ttl_s"),
    [
        (lambda cache: cache.touch("key", 6_000), 6_000),
        (lambda cache: cache.set("key", "token", 6_000), 6_000),
        (lambda cache: cache.persist("key"), 86_400),
        (lambda cache: cache.delete("key"), 0),
        (lambda cache: cache.delete_many(["key"]), 0),
        (lambda cache: cache.delete_pattern("k*"), 0),
    ],
)
def test_marker_expires_with_its_key(server, cache, change, ttl_s):
    assert cache.delete("key")
    assert cache.add("key", "token", 600)
    assert marker_ttl_ms(server, cache) == pytest.approx(600_000, abs=30_000)
    assert change(cache)
    assert marker_ttl_ms(server, cache) == pytest.approx(ttl_s * 1_000, abs=30_000)


def test_marker_is_neither_listed_nor_counted(cache):
    assert cache.add("{a}lock", 1)
    assert (cache.keys("{a}*"), cache.delete_pattern("{a}*")) == (["{a}lock"], 1)


def test_strict_cache_and_get_or_set_write_no_marker(server, cache):
    assert cache.delete("key")
    assert (cache.get_or_set("key", 1), marker_ttl_ms(server, cache), cache.delete("key")) == (1, -2, True)
    assert make_backend(server, cache.key_prefix, {}).add("key", 1)
    assert marker_ttl_ms(server, cache) == -2


@pytest.mark.parametrize("rules", [["~*", "-@scripting"], ["~*", "-time"], ["~*key"]])
def test_user_who_cannot_write_markers_still_adds_and_replays(server, cache, no_thread, caplog, rules):
    user = cache.key_prefix
    send_command(server.address, "ACL", "SETUSER", user, "on", ">secret", "+@all", *rules)
    limited = make_backend(server, user, {**LENIENT, "username": user, "password": "secret"})
    assert [limited.add("a-key", 1), limited.add("a-key", 2), limited.add("b-key", 3)] == [True, False, True]
    assert (limited.touch("a-key"), limited.set("a-key", 4), limited.delete("b-key")) == (True, True, True)
    assert caplog.text.count("may release a lock") == 1
    with refusing_writes(server):
        limited.delete("a-key")
    assert (limited.get("a-key"), len(QUEUED)) == (None, 0)


def interrupt_next_call(
    monkeypatch: pytest.MonkeyPatch, cache: ClusterCache, event: Callable[[], object]
) -> None:
    """Call ``event`` between the execution of the next command and its reply."""
    driver = cache._find_driver()
    run = driver.client.run

    def run_and_interrupt(*args: Any) -> Any:
        monkeypatch.setattr(driver.client, "run", run)
        reply = run(*args)
        event()
        return reply

    monkeypatch.setattr(driver, "_call", None)
    monkeypatch.setattr(driver.client, "run", run_and_interrupt)


@pytest.mark.parametrize("acquire", ACQUIRING_CALLS)
@pytest.mark.parametrize("is_other_process", [False, True])
def test_release_that_timed_out_spares_the_next_holder(
    cache, no_thread, as_other_process, monkeypatch, acquire, is_other_process
):
    def time_out() -> None:
        call = ACQUIRING_CALLS[acquire]
        assert as_other_process(call) if is_other_process else pool.submit(call, cache).result()
        raise DeadlineExceededError("the reply", None, maybe_executed=True, is_local=True)

    assert cache.delete("key")
    assert cache.add("key", "token", 60)
    interrupt_next_call(monkeypatch, cache, time_out)
    with ThreadPoolExecutor() as pool:
        assert (cache.delete("key"), len(QUEUED)) == (False, 1)
    assert cache.get("key") == "token"


def test_failed_renewal_of_a_lock_that_was_never_held_deletes_nothing(server, cache, no_thread):
    with refusing_writes(server):
        cache.add("key", "ours"), cache.set("key", "ours"), cache.delete("key")
    assert cache.get("key") == "old"


@pytest.mark.parametrize("release", ["delete", "adelete", "delete_many", "adelete_many"])
def test_only_the_first_delete_after_a_suppressed_add_is_dropped_after_recovery(server, cache, release):
    drops = dropped_invalidations()
    with refusing_writes(server):
        assert cache.add("key", "ours")
    assert not cache.add("key", "another thread's")
    assert not DELETING_CALLS[release](cache)
    assert (is_stored(server, cache), dropped_invalidations()) == (True, drops + 1)
    assert DELETING_CALLS[release](cache)


@pytest.mark.parametrize("is_refused", [False, True])
@pytest.mark.parametrize(
    "use",
    [
        lambda cache: cache.set("count", 2),
        lambda cache: cache.set_many({"count": 2}),
        lambda cache: cache.get("count"),
        lambda cache: asyncio.run(cache.aget("count")),
        lambda cache: cache.get_many(["count"]),
        lambda cache: asyncio.run(cache.aget_many(["count"])),
        lambda cache: cache.get_or_set("count", 2),
        lambda cache: cache.incr("count"),
    ],
)
def test_cached_value_is_deleted_despite_a_suppressed_add(server, cache, no_thread, use, is_refused):
    cache.set("count", 1)
    with refusing_writes(server):
        cache.add("count", 0), cache.add("count", 0)
    use(cache)
    with refusing_writes(server) if is_refused else contextlib.nullcontext():
        cache.delete("count")
    assert cache.get("count") is None


def test_full_queue_raises_for_deletions_and_counts_writes(server, cache, no_thread, monkeypatch):
    monkeypatch.setattr(deletion_queue, "DELETIONS_MAX", 2)
    monkeypatch.setattr(deletion_queue, "WRITES_MAX", 1)
    drops = dropped_invalidations()
    cache.set_many(dict.fromkeys("abx", 0))
    with refusing_writes(server):
        assert cache.set_many({"x": 1, "y": 1, "z": 1}) == ["x", "y", "z"]
        cache.delete_many("ab"), cache.delete_many("abx")
        for name in ("delete", "adelete_many", "invalidate", "set without a lifetime"):
            with pytest.raises(ClusterError, match="despite ignore_exceptions"):
                DELETING_CALLS[name](cache)
    assert dropped_invalidations() == drops + 2


def test_deletion_that_an_acl_forbids_is_counted_and_blocks_no_other(server, cache):
    user, drops = cache.key_prefix, dropped_invalidations()
    send_command(server.address, "ACL", "SETUSER", user, "on", ">secret", "+@all", "~*key")
    limited = make_backend(server, user, {**LENIENT, "username": user, "password": "secret"})
    assert limited.get("key:missing-key") is None
    open_breakers(limited)
    limited.delete_many(["forbidden", "key"])
    wait_until(lambda: not QUEUED, "the replay")
    assert (is_stored(server, cache), dropped_invalidations()) == (False, drops + 1)


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_failed_save_invalidates_its_key_after_the_event_loop_has_finished(server, cache, backend):
    async def save(_key: str, _value: str) -> None:
        raise TimeoutError  # the database may have committed

    async def write() -> None:
        async with AsyncCluster(*server.address) as cluster:
            values = AsyncCache(cluster, prefix=cache.key_prefix)
            await values.set("row", "old", 60)
            outage.enter_context(refusing_writes(server))
            with pytest.raises(TimeoutError):
                await AsyncWriteThrough(values, save, 60).set("row", "new")
            assert await values.get("row") is None

    with contextlib.ExitStack() as outage:
        anyio.run(write, backend=backend)
    wait_until(lambda: not send_command(server.address, "EXISTS", f"{cache.key_prefix}row"), "the replay")


def test_verified_stale_hit_is_deleted_after_a_refusal(server, cache):
    with Cluster(*server.address) as cluster:
        values = Cache(cluster, prefix=cache.key_prefix, verify_hits=1.0)
        values.get_or_load("row", lambda: "old", 600, early=0)
        with refusing_writes(server):
            assert values.get_or_load("row", lambda: "new", 600, early=0) == "new"
    wait_until(lambda: not send_command(server.address, "EXISTS", f"{cache.key_prefix}row"), "the replay")


@pytest.mark.parametrize("fork", FORKS)
def test_forked_child_starts_with_an_empty_queue_and_its_own_thread(server, cache, fork, monkeypatch):
    def in_child() -> None:
        assert cache.get("key") == "old"
        cache.delete("other")
        assert [key for _, key in QUEUED] == [cache.make_key("other")]
        send_command(server.address, "CONFIG", "SET", "min-replicas-to-write", 0)
        wait_until(lambda: not QUEUED, "the child's replay")

    monkeypatch.setattr(deletion_replay, "INTERVAL_MS", 100)
    cache.set("other", 1)
    with refusing_writes(server):
        cache.delete("key")
        run_in_child(fork, in_child)
    wait_until(lambda: not is_stored(server, cache), "the parent's replay")
    assert cache.get("other") is None


PROGRAM = """
{setup}
import os, sys, time
from django.conf import settings
settings.configure()
from pycluster.client.patterns.django import ClusterCache
from pycluster.client.patterns.drivers import deletion_queue
cache = ClusterCache(sys.argv[1], {{"KEY_PREFIX": sys.argv[2], "OPTIONS": {{"ignore_exceptions": True}}}})
cache._client.breaker.trip("key")
deletion_queue.EXIT_WAIT_MS = int(sys.argv[3])
cache.delete("key")
if os.fork() == 0:
    time.sleep(0.01)  # runs inherited greenlets
    sys.exit(len(deletion_queue.QUEUED))
assert os.wait()[1] == 0
"""


def run_program(server: StandaloneValkey, prefix: str, wait_ms: int, setup: str = "") -> str:
    program = PROGRAM.format(setup=setup)
    command = [sys.executable, "-W", "ignore", "-c", program, url(server.address), prefix, str(wait_ms)]
    return subprocess.run(command, capture_output=True, text=True, check=True, cwd=CHECKOUT / "tests").stderr


@pytest.mark.parametrize("setup", ["", "from gevent import monkey; monkey.patch_all()"])
def test_exiting_process_waits_for_the_replay(server, cache, setup):
    assert len(run_program(server, cache.key_prefix, 60_000, setup).splitlines()) == 1
    assert not is_stored(server, cache)


def test_exiting_process_logs_the_remaining_keys_once(server):
    send_command(server.address, "SET", "site:1:key", 1)
    with refusing_writes(server):
        errors = run_program(server, "site", 10)
    assert errors.count("exiting with 1 queued deletions") == errors.count("site:1:...#") == 1
