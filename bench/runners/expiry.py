"""Runners for key expiry."""

import contextlib
import random
import select
import time

from pycluster.bench.definitions.kinds import ExpiryLag, ExpiryStorm
from pycluster.bench.probe import longest_wait_ms
from pycluster.bench.servers import BenchError, Server
from pycluster.bench.wire import Connection
from pycluster.runtime import clock

KEYS_PER_BATCH = 1_000
FILL_KEYS_PER_S = 40_000
"""Minimum assumed fill rate. The first keys expire at the time when a fill at this rate would finish."""
EXPIRY_TIMEOUT_S = 60.0
POLL_INTERVAL_S = 0.05
EXPIRED_EVENT_CHANNEL = "__keyevent@0__:expired"


def measure_expiry_lag(benchmark: ExpiryLag, server: Server, *, quick: bool) -> dict[str, float]:
    """Spread expiry times evenly and measure how late a subscriber receives each notification.

    Raises:
        BenchError: The fill was too slow, or no key expired.
    """
    keys = benchmark.keys_quick if quick else benchmark.keys
    with contextlib.closing(Connection(server.port)) as subscriber:
        with contextlib.closing(Connection(server.port)) as connection:
            connection.run((("CONFIG", "SET", "notify-keyspace-events", "Ex"),))
            subscriber.run((("SUBSCRIBE", EXPIRED_EVENT_CHANNEL),))
            start_ms = _fill(connection, keys, spread_s=benchmark.spread_s)
        lags_ms = _collect_lags(
            subscriber, start_ms + 1_000 * (benchmark.heard_quick_s if quick else benchmark.heard_s)
        )
    if not lags_ms:
        raise BenchError(f"{server.kind.name} sent no expiry notifications")
    lags_ms.sort()
    return {"p50": lags_ms[len(lags_ms) // 2], "p99": lags_ms[len(lags_ms) * 99 // 100]}


def measure_expiry_storm(benchmark: ExpiryStorm, server: Server, *, quick: bool) -> dict[str, float]:
    """Expire all keys within one second while another client sends GETs.

    Raises:
        BenchError: The fill was too slow, or keys remain long after their expiry time.
    """
    with contextlib.closing(Connection(server.port)) as connection:
        start_ms = _fill(connection, benchmark.keys_quick if quick else benchmark.keys, spread_s=1.0)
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
    for first in range(0, keys, KEYS_PER_BATCH):
        batch = []
        for index in range(first, min(first + KEYS_PER_BATCH, keys)):
            expiry_ms = start_ms + int(rng.random() * 1_000 * spread_s)
            batch.append(
                f"*5\r\n$3\r\nSET\r\n$22\r\n{expiry_ms}:{index:08}\r\n$1\r\nv\r\n$4\r\nPXAT\r\n$13\r\n{expiry_ms}\r\n"
            )
        connection.send("".join(batch).encode())
        connection.receive(len(batch))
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
