"""The supervisor, which manages the processes of one host, and the state of a host that commands inspect."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pycluster.supervisor.testing.local_cluster import LocalCluster as LocalCluster
    from pycluster.supervisor.testing.local_server import LocalServer as LocalServer

__all__ = ["LocalCluster", "LocalServer"]


def __getattr__(name: str) -> object:
    # Imported lazily: the command line and every node process import this package but need neither class.
    if name == "LocalCluster":
        from pycluster.supervisor.testing.local_cluster import LocalCluster

        return LocalCluster
    if name == "LocalServer":
        from pycluster.supervisor.testing.local_server import LocalServer

        return LocalServer
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
