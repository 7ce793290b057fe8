"""Identifies the process that listens on a port."""

from pathlib import Path

lazy import psutil

from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.directory.layout import ClusterDirectory


def is_listening(process: ProcessIdentity, port: int, *, user: int) -> bool:
    """True if this process runs as `user` and listens on the local `port`."""
    try:
        found = psutil.Process(process.pid)
        listeners = [each for each in found.net_connections("tcp") if each.status == psutil.CONN_LISTEN]
        is_ours = found.uids().real == user and process.is_alive()
        return is_ours and any(each.laddr and each.laddr.port == port for each in listeners)
    except psutil.Error:
        return False


def port_owner_suffix(port: int) -> str:
    """Return the ` by PROCESS` suffix for a "port in use" error, or an empty string if the process is
    unknown.
    """
    try:
        pids = {
            each.pid
            for each in psutil.net_connections("tcp")
            if each.status == psutil.CONN_LISTEN and each.laddr and each.laddr.port == port and each.pid
        }
        if not pids:
            return ""
        process = psutil.Process(min(pids))
        # A cluster's node runs in DIR/nodes/PORT.
        cluster = Path(process.cwd()).parent.parent
        if ClusterDirectory(cluster).config_file.exists():
            return f" by the cluster in {cluster}"
        return f" by {process.name()}, pid {process.pid}"
    except psutil.Error, OSError:
        return ""
