"""Names of the node files that other processes also use."""

RESTART_FILE_NAME = "restart.rdb"
"""The snapshot that a node leaves for its next incarnation when no other node has the data."""

SHUTDOWN_FILE_NAME = "shutdown.rdb"
"""The snapshot of a cache's clean stop. It is obsolete once the shard has taken another write."""

DAMAGED_SUFFIX = ".damaged"
"""Ends the name of a snapshot or an AOF directory that a node could not load."""

NODE_RECORD_FILE_NAME = "node.json"
"""The file that records a node's id and its current process."""

SETTINGS_SOCKET_NAME = "conf-{port}.sock"
"""The socket in the cluster directory at which the supervisor assigns settings to a node."""
