"""While a slot migrates key by key, no request sees only a part of it, and no token runs twice.

Valkey has neither guarantee, so the expected replies are stated here.
"""

import itertools
import time
import uuid
from collections.abc import Iterator
from typing import Any, Literal

import pytest
import redis
from differential.engines import HOST, Engines
from proxy.clusters import connect
from support.waiting import wait_until

from pycluster.client import key_slot
from pycluster.cluster.slots import SLOT_COUNT

SOURCE, TARGET = 0, 1
SLOT = key_slot(b"b")
UNDECLARED_ERRORS = "has not declared|non local key"


class Migration:
    """Two primaries, and the steps that move `SLOT` from the first to the second."""

    def __init__(self, engines: Engines) -> None:
        self._engines = engines
        self.nodes = [connect(port, single_connection_client=True) for port in engines.ports]
        self.set_state("stable")

    def set_state(self, state: Literal["stable", "open", "moved"], *indexes: int) -> None:
        """Change the topology of the nodes with these indexes, or of both."""
        owners = {range(SLOT_COUNT): SOURCE, range(SLOT, SLOT + 1): TARGET if state == "moved" else SOURCE}
        for index in indexes or (TARGET, SOURCE):
            open_slots = ((SLOT, 1 - index, index == TARGET),) if state == "open" else ()
            self._engines.set_topology(index, owners, mine=index, open_slots=open_slots)

    def move(self, *keys: str, to: int = TARGET) -> None:
        port = self._engines.ports[to]
        self.nodes[1 - to].execute_command("MIGRATE", HOST, port, "", 0, 60_000, "KEYS", *keys)

    def token(self) -> tuple[Any, ...]:
        """Return the arguments of ONCE for the first command of a new session."""
        time_ms = max(node.execute_command("ONCE")[0] for node in self.nodes)
        wait_until(lambda: time.time() * 1_000 > time_ms + 1, "the session's time")
        return "ONCE", uuid.UUID(int=time_ms << 80 | 7 << 76 | uuid.uuid4().int >> 64).bytes, 0, 0

    def run(self, *args: Any) -> Any:
        """Send a command as a cluster client does, following the redirects."""
        index = SOURCE
        for _ in range(4):
            try:
                return self.nodes[index].execute_command(*args)
            except redis.exceptions.AskError as redirect:
                index = self._engines.ports.index(redirect.port)
                if not isinstance(redirect, redis.exceptions.MovedError):
                    self.nodes[index].execute_command("ASKING")
        raise AssertionError("the redirects do not end")


@pytest.fixture
def migration() -> Iterator[Migration]:
    with Engines(2) as engines:
        running = Migration(engines)
        yield running
        for node in running.nodes:
            node.close()


@pytest.fixture
def half_moved(migration: Migration) -> Migration:
    migration.run(
        "MSET", *(arg for name in ("kept", "kept2", "moved", "moved2") for arg in ("{b}" + name, 100))
    )
    migration.run("RPUSH", "{b}list", "kept", "moved")
    migration.set_state("open")
    migration.move("{b}moved", "{b}moved2")
    return migration


@pytest.mark.parametrize(("local", "remote"), [("{b}kept", "{b}moved"), ("{b}moved", "{b}kept")])
def test_script_cannot_use_an_undeclared_key_on_the_other_node(
    half_moved: Migration, local: str, remote: str
) -> None:
    script = "return redis.call(ARGV[1], ARGV[2])"
    for command in ("GET", "INCR", "DEL"):
        with pytest.raises(redis.ResponseError, match=UNDECLARED_ERRORS):
            half_moved.run("EVAL", script, 1, local, command, remote)
    assert half_moved.run("EVAL", script, 1, local, "INCR", local + "2") == 101
    assert half_moved.run("EVAL", script, 1, "{b}new", "INCR", "{b}new") == 1
    assert half_moved.run("GET", remote) == b"100"


@pytest.mark.parametrize("key", ["{b}kept", "{b}moved"])
@pytest.mark.parametrize(
    "scan", ["KEYS {b}*", "KEYS *", "SCAN 0 MATCH {b}*", "SCAN 0", "CLUSTERSCAN 0-{b}-0 MATCH {b}*"]
)
def test_script_that_scans_an_open_slot_fails_without_inviting_a_retry(
    half_moved: Migration, key: str, scan: str
) -> None:
    script = "redis.call('INCR', KEYS[1]) return redis.call(unpack(ARGV))"
    with pytest.raises(redis.ResponseError, match="some are on another node") as failure:
        half_moved.run("EVAL", script, 1, key, *scan.split())
    assert type(failure.value) is redis.ResponseError
    assert half_moved.run("EVAL", script, 1, key, "KEYS", "{c}*") == []
    assert half_moved.run("GET", key) == b"102"


def test_transaction_cannot_list_an_open_slot(half_moved: Migration) -> None:
    transaction = half_moved.nodes[SOURCE].pipeline().keys("{b}*").scan(0, match="{b}*").keys("{c}*")
    listed, scanned, other = transaction.execute(raise_on_error=False)
    assert "another node" in str(listed)
    assert "another node" in str(scanned)
    assert other == []


@pytest.mark.parametrize("command", ["SORT", "SORT_RO"])
def test_sort_by_pattern_waits_for_an_open_slot(half_moved: Migration, command: str) -> None:
    for option in ("BY", "GET"):
        with pytest.raises(redis.exceptions.TryAgainError):
            half_moved.run(command, "{b}list", "ALPHA", option, "{b}*")
    assert half_moved.run(command, "{b}list", "BY", "nosort", "GET", "#") == [b"kept", b"moved"]


def test_lock_is_not_evicted_while_its_marker_is_on_the_other_node(migration: Migration) -> None:
    source = migration.nodes[SOURCE]
    source.mset({"{b}lock": "mine", "{b}lock:pyc-lock": b"pyc-lock".hex() * 2 + "mine"})
    source.set("cached", 1)
    migration.set_state("open")
    migration.move("{b}lock:pyc-lock")
    source.config_set("maxmemory-policy", "allkeys-lru")
    source.config_set("maxmemory", 1)

    def is_full() -> bool:
        try:
            return not source.set("probe", 1)
        except redis.exceptions.OutOfMemoryError:
            return True

    wait_until(is_full, "the eviction of all evictable keys")
    assert source.keys() == [b"{b}lock"]


@pytest.mark.parametrize("exists", [True, False])
def test_token_runs_once_wherever_its_attempts_fall_among_the_migration_steps(
    migration: Migration, exists: bool
) -> None:
    steps = [
        lambda: migration.set_state("open", TARGET),
        lambda: migration.set_state("open", SOURCE),
        lambda: migration.move("{b}n"),
        lambda: migration.set_state("moved", TARGET),
        lambda: migration.set_state("moved", SOURCE),
    ]
    for before, after in itertools.combinations(range(len(steps) + 1), 2):
        migration.set_state("stable")
        for node in migration.nodes:
            node.flushall()
        if exists:
            migration.run("SET", "{b}n", 0)
        for step in steps[:before]:
            step()
        request = (*migration.token(), "INCR", "{b}n")
        assert migration.run(*request) == 1
        for step in steps[before:after]:
            step()
        has_run_on_source = before < (3 if exists else 2)
        if has_run_on_source and after == len(steps):
            with pytest.raises(redis.ResponseError, match="TOKENEXPIRED"):
                migration.run(*request)
        else:
            assert migration.run(*request) == 1
        for step in steps[after:]:
            step()
        assert migration.run("GET", "{b}n") == b"1"


def test_rerouted_token_from_a_fast_clock_does_not_run_again(migration: Migration) -> None:
    ahead_ms = int(time.time() * 1_000) + 50_000
    session, target = uuid.UUID(int=ahead_ms << 80 | 7 << 76).bytes, migration.nodes[TARGET]
    assert migration.run("ONCE", session, 0, 0, "INCR", "{b}n") == 1
    migration.set_state("open")
    migration.move("{b}n")
    migration.set_state("moved")
    target.execute_command("ONCE", "REROUTED")
    with pytest.raises(redis.ResponseError, match="TOKENEXPIRED"):
        target.execute_command("ONCE", session, 0, 0, "INCR", "{b}n")
    assert target.execute_command("ONCE", session, 1, 1, "INCR", "{b}n") == 2
    migration.nodes[SOURCE].execute_command("ONCE", "REROUTED")
    assert migration.run("ONCE", session, 2, 2, "INCR", "in a slot that has not moved") == 1


def test_source_replays_a_transaction_whose_keys_are_split(migration: Migration) -> None:
    source, request = migration.nodes[SOURCE], migration.token()

    def attempt() -> Any:
        for command in ("MULTI", "INCR {b}one", "INCR {b}two"):
            source.execute_command(*command.split())
        return source.execute_command(*request, "EXEC")

    assert attempt() == [1, 1]
    migration.set_state("open")
    migration.move("{b}one")
    assert attempt() == [1, 1]


def test_token_that_ran_on_the_target_does_not_run_again_after_a_cancelled_migration(
    migration: Migration,
) -> None:
    migration.set_state("open")
    request = (*migration.token(), "INCR", "{b}n")
    assert migration.run(*request) == 1
    migration.set_state("stable", SOURCE)
    migration.move("{b}n", to=SOURCE)
    with pytest.raises(redis.ResponseError, match="TOKENEXPIRED"):
        migration.run(*request)
    assert migration.run("GET", "{b}n") == b"1"
