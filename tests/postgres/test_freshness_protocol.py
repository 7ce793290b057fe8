"""The protocol between followers and clients, with a dictionary in place of the database."""

import contextlib
import threading
import time
import uuid

import pytest
from support.waiting import wait_until

from pycluster.cdc import publisher
from pycluster.cdc.errors import SupersededError
from pycluster.cdc.publisher import Publisher
from pycluster.client import Cluster
from pycluster.client.errors import NoPermissionError, UsageError
from pycluster.client.patterns import Cache, Database, NearCache
from pycluster.client.patterns.errors import SerializationError
from pycluster.client.patterns.freshness import checks
from pycluster.client.patterns.freshness.column_values import Kind
from pycluster.client.patterns.freshness.subscription import DatabaseKeys, FollowedTable, Subscription
from pycluster.client.patterns.freshness.tracker import TransactionState

ORDERS = FollowedTable("public.orders", {"id": Kind.INTEGER, "user_id": Kind.INTEGER}, ("orders",))
USERS = FollowedTable("public.users", {}, ("users",))
MAX_LAG_S = 60


class Shop:
    """A cached function over a dictionary, and followers that the test steps by hand."""

    def __init__(self, client, **cache_settings):
        self.client, self.name = client, uuid.uuid4().hex
        self.cache = Cache(client, prefix=f"{self.name}:", **cache_settings)
        self.db = Database(self.cache, self.name, max_lag=MAX_LAG_S)
        self.rows, self.loads = {1: "a", 2: "a"}, 0
        self.subscription = Subscription(DatabaseKeys(self.name), "source", 1, (ORDERS,))
        self.follower = Publisher(self.subscription)

        @self.cache.cached(600, key="orders:{user}", depends=[self.db.rows("orders", user_id="{user}")])
        def orders(user):
            self.loads += 1
            return self.rows[user]

        self.orders = orders
        self.beat()

    def beat(self, follower=None, tags=(), tables=()):
        follower = follower or self.follower
        as_of_ms = self.cache.run(follower.begin_heartbeat())
        self.cache.run(follower.publish(tags, tables, as_of_ms))
        return as_of_ms

    def change(self, user, value):
        self.rows[user] = value
        self.beat(tags=[ORDERS.tag, ORDERS.row_tag_prefix("user_id") + b"%d" % user])

    def is_hit(self, user):
        loads = self.loads
        assert self.orders(user) == self.rows[user]
        return self.loads == loads

    def snapshot(self):
        return {key: self.client.dump(key) for key in self.client.scan_iter(f"cdc:*:{self.name}:*")}

    def roll_back(self, snapshot):
        for key in self.snapshot():
            self.client.delete(key)
        for key, dump in snapshot.items():
            self.client.restore(key, 600_000, dump)

    @contextlib.contextmanager
    def beating(self, **changes):
        done = threading.Event()

        def run():
            while not done.wait(0.005):
                self.beat(**changes)

        thread = threading.Thread(target=run)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()


@pytest.fixture
def client(cache_cluster):
    with Cluster(*cache_cluster.address) as client:
        yield client


@pytest.fixture
def shop(client, monkeypatch):
    monkeypatch.setattr(publisher, "_CLAIM_SCRIPT", _with_long_takeover_delay(publisher._CLAIM_SCRIPT))
    return Shop(client)


def _with_long_takeover_delay(script):
    return type(script)(script.source.replace(str(publisher.TAKEOVER_DELAY_MS), "60000"), repeatable=True)


def test_changed_row_invalidates_only_its_values(shop):
    assert [shop.is_hit(user) for user in (1, 2, 1, 2)] == [False, False, True, True]
    shop.change(1, "b")
    assert [shop.is_hit(user) for user in (1, 2, 1)] == [False, True, True]
    shop.beat(tables=[ORDERS])
    assert [shop.is_hit(user) for user in (1, 2)] == [False, False]


def test_change_during_the_load_invalidates_the_loaded_value(shop):
    def load():
        old = shop.rows[1]
        shop.change(1, "b")
        return old

    depends = [shop.db.rows("orders")]
    assert shop.cache.get_or_load("all", load, 600, depends=depends) == "a"
    assert shop.cache.get_or_load("all", lambda: shop.rows[1], 600, depends=depends) == "b"


def test_calls_run_their_loader_once_the_lease_is_older_than_max_lag(shop, caplog):
    depends = [Database(shop.cache, shop.name, max_lag=0.5).rows("orders")]

    def read():
        return shop.cache.get_or_load("all", lambda: shop.rows[1], 600, depends=depends)

    read()
    shop.rows[1], committed_s = "b", time.monotonic()
    while time.monotonic() <= committed_s + 0.5:
        read()
    assert read() == "b"
    assert "the follower is down" in caplog.text


def test_lost_deletion_starts_a_new_generation_instead_of_renewing_the_lease(shop):
    shop.orders(1)
    before = shop.snapshot()
    shop.change(1, "b")
    shop.roll_back(before)
    assert shop.orders(1) == "a"  # within max_lag
    with shop.beating():
        shop.db.sync()
        assert shop.orders(1) == "b"


def test_older_lease_that_is_copied_in_with_its_tags_is_not_extended(shop):
    shop.orders(1)
    copied = {key: dump for key, dump in shop.snapshot().items() if b":cursor:" not in key}
    copied_ms = shop.follower.as_of_ms
    wait_until(lambda: shop.beat() > copied_ms, "a later heartbeat")
    shop.change(1, "b")
    for key, dump in copied.items():
        shop.client.restore(key, 600_000, dump, replace=True)
    wait_until(lambda: shop.beat() == shop.follower.as_of_ms, "a renewed lease")
    assert shop.orders(1) == "b"


def test_overlapping_follower_keeps_the_cache_warm(shop, monkeypatch):
    monkeypatch.setattr(publisher, "_WRITE_SCRIPT", _with_long_takeover_delay(publisher._WRITE_SCRIPT))
    shop.orders(1)
    second = Publisher(shop.subscription)
    joined_ms = shop.beat(second)
    assert second.as_of_ms == 0
    wait_until(lambda: shop.beat() > joined_ms, "a later heartbeat of the first follower")
    assert shop.beat(second) == second.as_of_ms
    assert shop.is_hit(1)


def test_follower_that_starts_after_a_gap_discards_all_values(shop):
    shop.orders(1)
    shop.rows[1], second = "b", Publisher(shop.subscription)
    wait_until(lambda: shop.beat(second) == second.as_of_ms, "the takeover")
    assert not shop.is_hit(1)


def test_newest_subscription_replaces_another_but_not_that_of_another_database(shop):
    wait_until(lambda: shop.beat() > shop.follower.started_ms, "a later start time")
    with pytest.raises(SupersededError, match="--name"):
        shop.beat(Publisher(Subscription(shop.subscription.database, "other", 1, (ORDERS,))))
    shop.orders(1)
    shop.beat(Publisher(Subscription(shop.subscription.database, "source", 1, (ORDERS,), partitions=8)))
    assert not shop.is_hit(1)
    with pytest.raises(SupersededError, match="same arguments"):
        shop.beat()


@pytest.mark.parametrize(
    ("steps", "is_kept"),
    [
        ([[ORDERS, USERS]], True),
        ([[ORDERS, USERS], [ORDERS, USERS, FollowedTable("tenant.stock", {})]], True),
        ([[USERS], [ORDERS, USERS]], False),
        ([[FollowedTable(ORDERS.name, {"id": Kind.INTEGER}, ORDERS.aliases)], [ORDERS]], False),
        ([[ORDERS, FollowedTable("tenant.orders", {})], [ORDERS, USERS]], False),
    ],
    ids=["added", "added twice", "removed table", "removed column", "ambiguous name"],
)
def test_generation_continues_only_if_tables_are_added(shop, steps, is_kept):
    shop.orders(1)
    for tables in steps:
        shop.follower.change_tables(tables)
        shop.beat()
    shop.db._tracker.subscription = shop.follower.subscription
    assert (shop.is_hit(1), shop.is_hit(1)) == (is_kept, True)


def test_added_table_does_not_hide_lost_invalidations(shop):
    shop.orders(1)
    snapshot = shop.snapshot()
    shop.change(1, "b")
    shop.roll_back(snapshot)
    shop.follower.change_tables([ORDERS, USERS])
    wait_until(lambda: shop.beat() == shop.follower.as_of_ms, "the new generation")
    shop.db._tracker.subscription = shop.follower.subscription
    assert (shop.is_hit(1), shop.is_hit(1)) == (False, True)


def test_follower_of_a_deposed_primary_is_superseded_even_if_it_started_later(shop):
    shop.beat(Publisher(Subscription(shop.subscription.database, "source", 2, (ORDERS,)), started_ms=1))
    with pytest.raises(SupersededError, match="later timeline"):
        shop.beat(Publisher(shop.subscription))


def test_process_reads_its_own_commit_even_if_the_follower_is_stalled(shop):
    shop.orders(1)
    shop.rows[1] = "b"
    shop.db._tracker.record_commit()
    assert shop.orders(1) == "b"


def test_inner_cached_call_reflects_commits_before_the_outer_load(shop, monkeypatch):
    monkeypatch.setattr(checks, "BARRIER_TIMEOUT_MS", 10)
    shop.orders(1)
    shop.rows[1] = "b"  # the follower has not deleted the inner value's tag yet
    assert (
        shop.cache.get_or_load("outer", lambda: shop.orders(1), 600, depends=[shop.db.rows("orders")]) == "b"
    )


def test_value_is_not_stored_if_the_loader_leaves_uncommitted_writes(shop):
    state = [TransactionState.CURRENT]
    shop.db._tracker.transaction_checks.append(lambda: state[0])

    def load():
        state[0] = TransactionState.WRITING
        return "uncommitted"

    assert shop.cache.get_or_load("all", load, 600, depends=[shop.db.rows("orders")]) == "uncommitted"
    state[0] = TransactionState.CURRENT
    assert shop.cache.get_or_load("all", lambda: "a", 600, depends=[shop.db.rows("orders")]) == "a"


def test_unfollowed_column_bypasses_the_cache_and_logs_the_option(shop, caplog):
    depends = [shop.db.rows("orders", status="open")]
    assert [shop.cache.get_or_load("open", lambda n=n: n, 600, depends=depends) for n in (1, 2)] == [1, 2]
    assert "--table orders:id,user_id,status" in caplog.text


def test_readers_that_cannot_check_dependencies_do_not_get_the_value(client):
    with NearCache(client) as near:
        shop = Shop(client, near=near)
        for _ in range(100):
            shop.orders(1)
        assert len(near) == 0
    assert shop.cache.get("orders:1") is None
    assert shop.cache.get_or_load("orders:1", lambda: "loaded", 600) == "loaded"


@pytest.mark.parametrize("text", [b"", b"foreign", None], ids=["empty", "foreign", "bad time"])
def test_unreadable_lease_bypasses_the_cache(shop, text, caplog):
    shop.orders(1)
    for index in range(shop.subscription.partitions):
        lease = shop.subscription.stamp + b"x" * 20 if text is None else text
        shop.client.set(shop.subscription.lease_key(index), lease)
    assert not shop.is_hit(1)
    assert "the follower is down" in caplog.text
    Database(shop.cache, shop.name, max_lag=0.5).sync()


@pytest.mark.parametrize("pattern", ["~other:*", "~cdc:*:subscription", "%R~cdc:*"])
def test_acl_user_without_the_followers_keys_gets_an_error_that_names_them(shop, cache_cluster, pattern):
    rules = ("on", ">secret", "+@all", f"~{shop.name}:*", pattern)
    shop.client.execute_all("ACL", "SETUSER", shop.name, *rules)
    with Cluster(*cache_cluster.address, username=shop.name, password="secret") as limited:
        cache = Cache(limited, prefix=f"{shop.name}:")
        depends = [Database(cache, shop.name, max_lag=MAX_LAG_S).rows("orders")]
        with pytest.raises(NoPermissionError, match=r"add ~cdc:\* to the ACL user"):
            cache.get_or_load("all", list, 600, depends=depends)


@pytest.mark.parametrize("case", ["cached", "unfollowed", "in a transaction", "loader writes"])
def test_unserializable_result_is_rejected_even_if_the_cache_is_bypassed(shop, case):
    state = [TransactionState.SNAPSHOT if case == "in a transaction" else TransactionState.CURRENT]
    shop.db._tracker.transaction_checks.append(lambda: state[0])

    def load():
        if case == "loader writes":
            state[0] = TransactionState.WRITING
        return object()

    depends = [shop.db.rows("other" if case == "unfollowed" else "orders")]
    with pytest.raises(SerializationError):
        shop.cache.get_or_load("all", load, 600, depends=depends)


def test_refresh_runs_in_the_callers_thread_whose_transactions_are_checked(shop):
    threads, depends = [], [shop.db.rows("orders")]

    def load():
        threads.append(threading.current_thread())

    with shop.cache:
        for _ in range(2):
            shop.cache.get_or_load("all", load, 600, depends=depends, absent_ttl=60, refresh_ahead=599)
    assert threads == [threading.current_thread()] * 2


def test_memoized_call_follows_a_new_subscription(shop):
    assert [shop.is_hit(1), shop.is_hit(1)] == [False, True]
    wait_until(lambda: shop.beat() > shop.follower.started_ms, "a later start time")
    shop.follower = Publisher(Subscription(shop.subscription.database, "source", 1, (ORDERS,), partitions=3))
    with shop.beating():
        shop.db.sync()
    assert [shop.is_hit(1), shop.is_hit(1)] == [False, True]
    shop.change(1, "b")
    assert not shop.is_hit(1)


def test_invalid_arguments_are_rejected(shop):
    with pytest.raises(UsageError, match="must be a list"):
        shop.cache.get_or_load("key", list, 1, depends=shop.db.rows("orders"))
    with pytest.raises(UsageError, match="no such parameter"):
        shop.cache.cached(1, depends=[shop.db.rows("orders", id="{missing}")])(lambda order: None)
    with pytest.raises(UsageError, match="not a connection string"):
        Database(shop.cache, "postgresql://db/shop")
    with pytest.raises(UsageError, match="max_lag must be at least"):
        Database(shop.cache, "shop", max_lag=0.1)
