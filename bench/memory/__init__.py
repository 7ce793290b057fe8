"""``scripts/bench memory``: the memory and the time that a full cache needs."""
