"""Names of a node's files that other processes need to know."""

RESTART_NAME = "restart.rdb"
"""The file in which a node leaves its data for its next run, while no other node has the data."""

RECORD_NAME = "node.json"
"""The record of a node's id, and of its present process."""
