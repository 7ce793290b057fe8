"""The name of the marker file of value compression.

It is not in `file_names`, because a running 0.4.0 process has already imported its own
version of that module.
"""

COMPRESSION_MARKER_SUFFIX = ".value-compression"
"""Appended to `dbfilename`, it names the file that exists while a node's data may need compression to fit."""
