"""`usage` interprets the headers that the client writes."""

from typing import Any

import pytest

from pycluster.client.patterns.values.envelope import HEADER_BYTES, LoadLock, pack_envelope
from pycluster.supervisor.metrics.usage.client_checks import StoredStart, is_checked_by_client

NOW_MS = 1_800_000_000_000
TTL_MS = 60_000
LOCK = StoredStart(LoadLock(b"r" * 17).raw[:HEADER_BYTES], TTL_MS)


def value(ttl_ms: int = TTL_MS, **fields: Any) -> StoredStart:
    raw = pack_envelope(b"1", code=ord("j"), fresh_until_ms=NOW_MS + TTL_MS, cost_us=5, **fields)
    return StoredStart(raw[:HEADER_BYTES], ttl_ms)


@pytest.mark.parametrize(
    ("starts", "is_checked"),
    [
        ([value(), value(fingerprint=b"f" * 16), LOCK], False),
        ([StoredStart(b"", -2), StoredStart(b"text of another program", -1)], False),
        ([value(), value(tags=b"\n")], True),
        ([value(tags=b"\n", fingerprint=b"f" * 16)], True),
        ([value(2 * TTL_MS)], True),
        ([LOCK], True),
    ],
    ids=["plain", "foreign", "tagged", "typed and tagged", "stale", "always loading"],
)
def test_hit_rate_is_unknown_if_a_client_may_reload_a_value(
    starts: list[StoredStart], is_checked: bool
) -> None:
    assert is_checked_by_client(starts, NOW_MS) == is_checked
