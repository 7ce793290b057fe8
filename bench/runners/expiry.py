"""Runners for key expiry."""

import random
import time

from pycluster.bench.definitions.kinds.delays import ExpiryStorm
from pycluster.bench.errors import BenchError
from pycluster.bench.probe import longest_wait_ms
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.wire import Connection
from pycluster.runtime import clock

KEYS_PER_BATCH = 1_000
FILL_KEYS_PER_S = 40_000
"""Minimum assumed fill rate. The first keys expire at the time when a fill at this rate would finish."""
EXPIRY_TIMEOUT_S = 60.0
POLL_INTERVAL_S = 0.05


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
