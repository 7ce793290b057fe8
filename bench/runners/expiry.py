"""Runners for key expiry."""

import random
import select
import time

from pycluster.bench.definitions.kinds.delays import ExpiryLag, ExpiryStorm
from pycluster.bench.errors import BenchError
from pycluster.bench.probe import longest_wait_ms
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.wire import Connection, execute
from pycluster.runtime import clock

KEYS_PER_BATCH = 1_000
FILL_KEYS_PER_S = 40_000
"""Minimum assumed fill rate. The first keys expire at the time when a fill at this rate would finish."""
EXPIRY_TIMEOUT_S = 60.0
POLL_INTERVAL_S = 0.05
EXPIRED_EVENT_CHANNEL = "__keyevent@0__:expired"


def measure_expiry_lag(benchmark: ExpiryLag, setup: Setup) -> Measurements:
    """Spread expiry times evenly and measure how late a subscriber receives each notification.

    Raises:
        BenchError: The fill was too slow, or no key expired.
    """
    keys = benchmark.keys_quick if setup.quick else benchmark.keys
    with setup.server() as server, Connection(server.port) as subscriber:
        execute(server.port, ("CONFIG", "SET", "notify-keyspace-events", "Ex"))
        subscriber.run((("SUBSCRIBE", EXPIRED_EVENT_CHANNEL),))
        with Connection(server.port) as connection:
            start_ms = _fill(connection, keys, spread_s=benchmark.spread_s)
        lags_ms = _collect_lags(
            subscriber, start_ms + 1_000 * (benchmark.heard_quick_s if setup.quick else benchmark.heard_s)
        )
    if not lags_ms:
        raise BenchError(f"{server.kind.name} sent no expiry notifications")
    lags_ms.sort()
    return {"p50": lags_ms[len(lags_ms) // 2], "p99": lags_ms[len(lags_ms) * 99 // 100]}


def measure_expiry_storm(benchmark: ExpiryStorm, setup: Setup) -> Measurements:
    """Expire all keys within one second while another client sends GETs.

    Raises:
        BenchError: The fill was too slow, or keys remain long after their expiry time.
    """
    with setup.server() as server, Connection(server.port) as connection:
        start_ms = _fill(connection, benchmark.keys_quick if setup.quick else benchmark.keys, spread_s=1.0)
        connection.run((("SET", "key:000000000000", "x"),))
        all_expired_ms = 0

        def wait_until_expired() -> None:
            nonlocal all_expired_ms
            while connection.call(b"DBSIZE\r\n") != 1:
                if clock.unix_ms() > start_ms + 1_000 * EXPIRY_TIMEOUT_S:
                    raise BenchError(
                        f"{server.kind.name} still has expired keys after {EXPIRY_TIMEOUT_S:.0f} s"
                    )
                time.sleep(POLL_INTERVAL_S)
            all_expired_ms = clock.unix_ms()

        time.sleep(max(0.0, start_ms - clock.unix_ms()) / 1_000)
        longest_ms = longest_wait_ms(server.port, wait_until_expired)
    return {"longest GET": longest_ms, "until all are gone": (all_expired_ms - start_ms) / 1_000}


def _fill(connection: Connection, keys: int, *, spread_s: float) -> int:
    """Write keys whose names contain their expiry time. Return the Unix time in ms at which expiry starts."""
    start_ms = clock.unix_ms() + 1_000 + 1_000 * keys // FILL_KEYS_PER_S
    rng = random.Random(keys)
    expiries_ms = (start_ms + int(rng.random() * 1_000 * spread_s) for _ in range(keys))
    template = b"*5\r\n$3\r\nSET\r\n$22\r\n%d:%08d\r\n$1\r\nv\r\n$4\r\nPXAT\r\n$13\r\n%d\r\n"
    connection.run_batches(
        (template % (at, index, at) for index, at in enumerate(expiries_ms)), KEYS_PER_BATCH
    )
    if clock.unix_ms() > start_ms:
        raise BenchError(f"writing {keys:,} keys took longer than {keys / FILL_KEYS_PER_S:.0f} s")
    return start_ms


def _collect_lags(subscriber: Connection, end_ms: float) -> list[int]:
    """Return the delay in ms of each expiry notification received until the Unix time ``end_ms``."""
    lags_ms: list[int] = []
    while (now_ms := clock.unix_ms()) < end_ms:
        select.select([subscriber], [], [], (end_ms - now_ms) / 1_000)
        messages = subscriber.receive_available()
        now_ms = clock.unix_ms()
        for message in messages:
            match message:
                case [b"message", _, bytes(key)]:
                    lags_ms.append(now_ms - int(key[:13]))
    return lags_ms
