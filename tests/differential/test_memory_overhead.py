"""A key needs less memory than in Valkey."""

import pytest
import redis
from differential.server import Server, start_oracle, start_subject

KEYS_COUNT = 100_000
BATCH_KEYS_COUNT = 1_000
KEY_BYTES, VALUE = 16, b"a value."


def overhead_bytes(server: Server) -> float:
    """Fill and stop a new server. Return the growth of its `used_memory` per key, minus the payload."""
    try:
        with redis.Redis(port=server.port) as client:
            before = client.info("memory")["used_memory"]
            for first in range(0, KEYS_COUNT, BATCH_KEYS_COUNT):
                numbers = range(first, first + BATCH_KEYS_COUNT)
                client.mset({f"key:{number}".ljust(KEY_BYTES, "."): VALUE for number in numbers})
            growth: int = client.info("memory")["used_memory"] - before
    finally:
        server.stop()
    return growth / KEYS_COUNT - KEY_BYTES - len(VALUE)


def test_small_string_has_less_overhead_than_in_valkey(tmp_path_factory: pytest.TempPathFactory) -> None:
    # A shared server could still be freeing the keys of earlier tests.
    ours = overhead_bytes(start_subject(tmp_path_factory.mktemp("subject")))
    theirs = overhead_bytes(start_oracle(tmp_path_factory.mktemp("oracle")))
    assert ours <= min(39, 0.75 * theirs)
