"""The protocol between `pycluster follow` and the clients. See ``docs/internals/change-data-capture.md``."""
