"""``scripts/bench search``: search indexes and vector sets, compared with other libraries and Redis."""

# The rows of the part `speed`. Its own module imports libraries that `--help` must not need.
TEXT_ROWS = ("ingest", "top-ten", "groupby", "text-restart")
VECTOR_ROWS = ("vector-ingest", "restart", "rolling-restart")
