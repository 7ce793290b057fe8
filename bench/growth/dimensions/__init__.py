"""The table of dimensions. Those that need a new cluster come last."""

from pycluster.bench.growth.dimensions import clients, collections, configuration, keys, search, values

DIMENSIONS = (
    *keys.DIMENSIONS,
    *collections.DIMENSIONS,
    *values.DIMENSIONS,
    *search.DIMENSIONS,
    *clients.DIMENSIONS,
    *configuration.DIMENSIONS,
)
