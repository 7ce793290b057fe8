"""The format version of `cluster.json`, for processes that report it without reading the file."""

CONFIG_FORMAT_VERSION = 1
