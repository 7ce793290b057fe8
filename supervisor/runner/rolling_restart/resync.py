"""Replaces data that may differ from a primary's: for `restart --resync`, and when `down` stops a release
before 0.8.0.
"""

import time
from collections.abc import Callable

from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.diagnostics.versions import running_versions
from pycluster.supervisor.directory.bus_state import has_other_hosts
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.monitoring.connections.exchange import Command
from pycluster.supervisor.monitoring.connections.probe import Target, execute, reply_to_dict

AFFECTED_RELEASES = tuple(f"0.{minor}." for minor in range(1, 8))
"""A node of these releases expired the keys that it had loaded, unknown to its primary and to its AOF."""
REPLY_TIMEOUT_S = 30.0
RECONNECT_TIMEOUT_S = 30.0
SYNC_TIMEOUT_S = 3_600.0
POLL_INTERVAL_S = 0.05
ATTEMPTS_MAX = 10
"""How often one replica may reconnect before the backlog has overflowed. Its backoff grows each time."""

_BACKLOG = "repl-backlog-size"
_LIBRARY = "pycluster_backlog_filler"
_FILLER = f"#!lua name={_LIBRARY}\nredis.register_function('{_LIBRARY}', function() end)" + " " * (160 << 10)
"""Larger than two blocks of the backlog. Unlike a key, a library needs no slot and causes no notification."""


def resync_replica(config: ClusterConfig, plan: NodePlan) -> None:
    """Replace a local replica's data by a full sync, and wait for its end. Raises `SupervisorError`."""
    node = _Node(config, plan)
    if node.info("role") == "master":
        raise InputError(f"{plan.name} is a primary; --resync needs the port of a replica")
    node.send(("REPLCONF", "pycluster-resync", "yes"))

    def is_synced() -> bool:
        if node.info("role") == "master":
            raise SupervisorError(f"{plan.name} became the primary during its full sync; see `history`")
        return node.info("master_link_status") == "up"

    node.wait_until(
        lambda: node.info("master_sync_in_progress") == "1" or is_synced(),
        "a connection to its primary",
        RECONNECT_TIMEOUT_S,
    )
    node.wait_until(is_synced, "its full sync", SYNC_TIMEOUT_S)


def resync_before_stop(
    directory: ClusterDirectory, config: ClusterConfig, report: Callable[[str], None]
) -> None:
    """Repair the AOFs and replicas of the local nodes of `AFFECTED_RELEASES`. Raises `SupervisorError`."""
    versions = running_versions(directory, config)
    for plan in config.active_nodes:
        if not versions.get(plan.name, "").startswith(AFFECTED_RELEASES):
            continue
        node = _Node(config, plan)
        try:
            _resync_old_node(directory, node, report)
        except _UnreachableError as exc:
            report(f"warning: {exc}")  # a host with a hung node must still stop
        except SupervisorError as exc:
            # The other hosts may be stopping too.
            if node.remote_replicas():
                raise SupervisorError(
                    f"{exc}. A replica of this release can lack keys; to stop anyway, send SIGTERM to the "
                    "supervisor"
                ) from exc
            report(f"warning: {exc}")


def _resync_old_node(directory: ClusterDirectory, node: _Node, report: Callable[[str], None]) -> None:
    """Rewrite the AOF, and give each remote replica a full sync. A local one requests it at its start."""
    if node.info("aof_enabled") == "1" and node.info("loading") == "0":
        report(f"rewriting the AOF of {node.name}")
        _rewrite_aof(node, report)
    links = node.remote_replicas() if has_other_hosts(directory) else {}
    for client_id, host in links.items():
        report(f"giving the replica of {node.name} on {host} a full sync")
        _force_full_sync(node, client_id)
        node.wait_until(node.are_replicas_online, f"the full sync of {host}", SYNC_TIMEOUT_S)


def _rewrite_aof(node: _Node, report: Callable[[str], None]) -> None:
    def is_idle() -> bool:
        is_scheduled = node.info("aof_rewrite_scheduled") == "1" and not has_failed()
        return not is_scheduled and node.info("aof_rewrite_in_progress") == "0"

    def has_failed() -> bool:
        return node.info("aof_last_bgrewrite_status") != "ok"

    node.wait_until(is_idle, "an AOF rewrite", SYNC_TIMEOUT_S)
    node.send(("BGREWRITEAOF",))
    node.wait_until(is_idle, "an AOF rewrite", SYNC_TIMEOUT_S)
    if has_failed():
        report(f"warning: {node.name} cannot rewrite its AOF, which may lack expiries; see its log")


def _force_full_sync(primary: _Node, client_id: str) -> None:
    """Disconnect a replica and overflow the backlog, because release 0.7.0 has no command for a full sync."""
    others = primary.remote_replicas().keys() - {client_id}
    backlog_size = reply_to_dict(primary.send(("CONFIG", "GET", _BACKLOG)))[_BACKLOG]
    full_syncs = primary.info("sync_full")
    fill = [("FUNCTION", "LOAD", "REPLACE", _FILLER), ("FUNCTION", "DELETE", _LIBRARY)]
    # The backlog retains the filler until the remaining replicas have acknowledged it. Each `WAIT` that
    # blocks requests their offsets, and makes the primary trim the backlog.
    trim = [("WAIT", "1000", str(2**exponent)) for exponent in range(10)]
    try:
        primary.send(("CONFIG", "SET", _BACKLOG, "1"))
        for _ in range(ATTEMPTS_MAX):
            # In a transaction, the replica misses the filler, but still counts for `min-replicas-to-write`.
            overflow = [("MULTI",), *fill, ("CLIENT", "KILL", "ID", client_id), ("EXEC",)]
            primary.send(("CLIENT", "CONSISTENCY", "EVENTUAL"), *overflow, *trim)
            is_back = _poll(lambda: bool(primary.remote_replicas().keys() - others), RECONNECT_TIMEOUT_S)
            # A replica that returns later cannot resume from the backlog either.
            if not is_back or primary.info("sync_full") != full_syncs:
                return
            client_id = min(primary.remote_replicas().keys() - others, default=client_id)
    finally:
        primary.send(("CONFIG", "SET", _BACKLOG, backlog_size))
    raise SupervisorError(f"{primary.name} did not start a full sync of its replica; repeat the command")


def _poll(condition: Callable[[], bool], timeout_s: float) -> bool:
    """Return whether `condition` becomes true in time."""
    deadline_s = time.monotonic() + timeout_s
    while not (is_met := condition()) and time.monotonic() < deadline_s:
        time.sleep(POLL_INTERVAL_S)
    return is_met


class _UnreachableError(SupervisorError):
    """A local node does not respond."""


class _Node:
    """Blocking requests to a local node. Each raises `SupervisorError` if it fails."""

    def __init__(self, config: ClusterConfig, plan: NodePlan) -> None:
        self.name = plan.name
        self._target = Target.for_local_node(config, plan)

    def send(self, *commands: Command) -> object:
        """Send commands on a new connection, and return the last reply."""
        try:
            replies = execute(self._target, commands, timeout_s=REPLY_TIMEOUT_S)
        except OSError as exc:
            raise _UnreachableError(f"cannot reach {self.name} for a resync: {exc}") from exc
        if error := next((each for each in replies if isinstance(each, Exception)), None):
            raise SupervisorError(f"{self.name} refused a command that the resync needs: {error}")
        return replies[-1]

    def info(self, name: str) -> str:
        """Return a field of `INFO`, or an empty string."""
        lines = str(self.send(("INFO", "persistence", "replication", "stats"))).splitlines()
        return next((line.partition(":")[2] for line in lines if line.startswith(f"{name}:")), "")

    def remote_replicas(self) -> dict[str, str]:
        """Return the host of each replica that is connected over TCP, by client ID."""
        lines = str(self.send(("CLIENT", "LIST", "TYPE", "replica"))).splitlines()
        clients = [dict(field.split("=", 1) for field in line.split()) for line in lines]
        return {each["id"]: each["addr"].rpartition(":")[0] for each in clients if "U" not in each["flags"]}

    def are_replicas_online(self) -> bool:
        """Whether no replica is in a full sync."""
        text = str(self.send(("INFO", "replication")))
        return text.count(",state=") == text.count(",state=online")

    def wait_until(self, condition: Callable[[], bool], awaited: str, timeout_s: float) -> None:
        if not _poll(condition, timeout_s):
            raise SupervisorError(
                f"{self.name} is still waiting for {awaited} after {timeout_s:.0f} s; `status` shows why"
            )
