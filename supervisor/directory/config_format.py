"""The format version of `cluster.json`, for processes that report it without reading the file."""

FORMAT = 1
