"""`usage` interprets the headers that the client writes."""

from typing import Any

import pytest

from pycluster.client.patterns.values.envelope import HEADER_BYTES, LoadLock, pack_envelope
from pycluster.supervisor.metrics.usage.client_checks import is_checked_by_client


def value(**fields: Any) -> bytes:
    return pack_envelope(b"1", code=ord("j"), fresh_until_ms=1_800_000_000_000, **fields)


@pytest.mark.parametrize(
    ("raw", "is_checked"),
    [
        (value(), False),
        (value(entry_id=(1, 2)), False),
        (b"", False),
        (b"text of another program", False),
        (value(tags=b"\n"), True),
        (value(cost_us=1), True),
        (value(cost_us=1, fingerprint=b"f" * 16), True),
        (LoadLock(b"r" * 17).raw, True),
    ],
    ids=["set", "journaled", "missing", "foreign", "tagged", "loaded", "versioned", "loading"],
)
def test_hit_rate_is_unknown_if_a_client_may_reload_a_value(raw: bytes, is_checked: bool) -> None:
    assert is_checked_by_client(raw[:HEADER_BYTES]) == is_checked
