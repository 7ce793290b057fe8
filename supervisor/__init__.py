"""The supervisor, which manages the processes of one host, and the state of a host that commands inspect."""

# The command line and every node process import this package but need neither class.
lazy from pycluster.supervisor.testing.local_cluster import LocalCluster
lazy from pycluster.supervisor.testing.local_server import LocalServer

__all__ = ["LocalCluster", "LocalServer"]
