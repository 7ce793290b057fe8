"""Names of the node files that other processes also use."""

RESTART_FILE_NAME = "restart.rdb"
"""The snapshot that a node leaves for its next incarnation when no other node has the data."""

NODE_RECORD_FILE_NAME = "node.json"
"""The file that records a node's id and its current process."""

SETTINGS_SOCKET_NAME = "conf-{port}.sock"
"""The socket in the cluster directory at which the supervisor assigns settings to a node."""
