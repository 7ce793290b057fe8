"""Names of the node files that other processes also use."""

RESTART_FILE_NAME = "restart.rdb"
"""The snapshot that a node leaves for its next incarnation when no other node has the data."""

NODE_RECORD_FILE_NAME = "node.json"
"""The file that records a node's id and its current process."""

COMPRESSION_MARKER_SUFFIX = ".value-compression"
"""Appended to `dbfilename`, it names the file that exists while a node's data may need compression to fit."""
