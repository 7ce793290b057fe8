"""Cache hit and miss counters."""

import attrs


@attrs.define
class CacheCounters:
    """Per-process counters. They are updated without a lock, so threads may lose a few increments.

    Attributes:
        hits: Values served from the cluster or from the near cache.
        misses: Values that had to be loaded, by this process or another.
        without: Calls that bypassed the cache because the cluster was unavailable, or because the freshness
            of their database dependencies could not be established.
        ruled_out: Values that were not loaded because a penetration guard ruled them out.
        verified: Hits that ``verify_hits`` has compared with their loader's result.
        stale: Those of the verified hits that were stale.
        unverified: Hits that ``verify_hits`` has selected, but could not compare.
    """

    hits: int = 0
    misses: int = 0
    without: int = 0
    ruled_out: int = 0
    verified: int = 0
    stale: int = 0
    unverified: int = 0
