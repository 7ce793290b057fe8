"""``scripts/bench hitrate``: hit rates by eviction policy and cache size."""
