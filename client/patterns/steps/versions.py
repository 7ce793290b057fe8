"""Creates tag versions: small keys with random values, whose deletion invalidates cached values."""

from collections.abc import Iterable
from typing import Any, Final

from pycluster.client.patterns.steps.steps import write_request
from pycluster.client.protocol.request import Request
from pycluster.runtime import clock

VERSION_LENGTH: Final = 16
VERSION_TTL_PERIOD_MIN_MS: Final = 60_000
INVALID_VERSION: Final = b"-" * VERSION_LENGTH


def create_versions(keys: Iterable[str | bytes], ttl_ms: int) -> list[Request[Any]]:
    """Return two commands for each key, which create it if it is missing and keep it for ``ttl_ms``."""
    # Round the expiry up to fixed periods. Changing it on every load would invalidate the key in all near
    # caches.
    period_ms = max(ttl_ms, VERSION_TTL_PERIOD_MIN_MS)
    end_ms = (clock.unix_ms() // period_ms + 2) * period_ms
    requests = []
    for key in keys:
        requests += [
            # Not repeatable: after an invalidation, a retry would make the old values valid again.
            write_request("SET", key, clock.new_token(), "NX", "PXAT", end_ms),
            write_request("PEXPIREAT", key, end_ms, "GT", repeatable=True),
        ]
    return requests
