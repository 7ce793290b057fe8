"""Writes the initial AOF or RDB file when persistence is enabled on running nodes, and waits for it."""

import abc
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import compress
from typing import ClassVar

import attrs

from pycluster.node.settings.layers import Source
from pycluster.runtime import clock
from pycluster.runtime.parsing.info import parse_info_fields
from pycluster.runtime.shard_kind import PERSISTENCE_SETTINGS
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import shard_settings
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.collector import query_nodes
from pycluster.supervisor.monitoring.connections.probe import Target, execute, map_concurrently
from pycluster.supervisor.monitoring.queries import HEALTH_QUERY
from pycluster.supervisor.monitoring.sample import locate_node
from pycluster.supervisor.processes.shutdown.nodes import disk_problem
from pycluster.supervisor.progress import create_progress
from pycluster.supervisor.wording import join_truncated

POLL_INTERVAL_S = 0.05
# How long a node may be unresponsive, for example while it runs a script or restarts. There is no timeout
# while it is writing.
UNRESPONSIVE_TIMEOUT_MS = 15_000


def wait_for_initial_files(directory: ClusterDirectory, files: Mapping[NodePlan, InitialFile]) -> list[str]:
    """Block until the writes end, and return a message for each node without a complete file."""
    _wait_with_progress(files.values())
    return describe_write_failures(directory, files)


def wait_for_new_aofs(directory: ClusterDirectory, before: ClusterConfig, after: ClusterConfig) -> None:
    """Block until all hosts have completed the AOFs that a change has enabled. Raises `SupervisorError`."""
    ports = {
        port
        for port in {0, *before.plain_ports} & {0, *after.plain_ports}
        if _required_file_kind(after, port) is InitialAof is not _required_file_kind(before, port)
    }
    if ports and (files := find_incomplete_aofs(directory, after, ports)):
        _wait_with_progress(files.values())
        check_complete(files)


def find_incomplete_aofs(
    directory: ClusterDirectory, config: ClusterConfig, ports: Collection[int]
) -> dict[str, InitialAof]:
    """Return the incomplete AOFs of these ports' reachable nodes on all hosts, by node name. Blocks."""
    cluster_map = load_cluster_map(directory)
    nodes = (
        locate_node(config, cluster_map.addressed_member(each.node_id), port)
        for each in cluster_map.members
        if (port := cluster_map.shards_by_id[each.shard_id].plain_port) in ports
        and not cluster_map.hosts_by_id[each.host_id].is_fenced
    )
    return {
        node.name: InitialAof(target=node.target, last_active_ms=clock.monotonic_ms())
        for node in query_nodes(nodes, HEALTH_QUERY)
        if node.reply and not node.reply.number("aof_base_size") and InitialAof.is_missing(node.reply.info)
    }


def check_complete(files: Mapping[str, InitialFile]) -> None:
    """Raise `SupervisorError` if one of the named nodes has failed to write its file."""
    if failures := [f"{name} {file.problem}" for name, file in files.items() if file.problem]:
        raise SupervisorError(
            f"the data is not durable yet: {join_truncated(failures)}; `status` shows the cause"
        )


def _wait_with_progress(files: Collection[InitialFile]) -> None:
    with create_progress("writing") as progress:
        while poll_pending(files):
            written, total = map(sum, zip(*(file.keys for file in files), strict=True))
            progress.show(written, total, "keys written to disk")
            time.sleep(POLL_INTERVAL_S)


def describe_write_failures(directory: ClusterDirectory, files: Mapping[NodePlan, InitialFile]) -> list[str]:
    """Return a message for each node that failed to write its file."""
    return [
        f"{plan.name} {file.problem}: "
        f"{disk_problem(directory.node_directory(plan)) or f'see {directory.node_log(plan)}'}"
        for plan, file in files.items()
        if file.problem
    ]


def start_initial_files(
    directory: ClusterDirectory,
    before: ClusterConfig,
    after: ClusterConfig,
    *,
    given: Collection[str] = (),
    dropped: Collection[str] = (),
) -> Mapping[NodePlan, InitialFile]:
    """Make the running nodes start the persistence files that `after` requires and `before` did not.

    `given` names the settings that were passed, even if unchanged; passing a setting again retries a failed
    write. `dropped` names the settings whose per-node overrides were removed.
    Blocks until each node has replied or timed out.
    """
    alive, is_dropped = (
        adoption.running_nodes(directory, after),
        not {*dropped}.isdisjoint(PERSISTENCE_SETTINGS),
    )
    new: dict[NodePlan, InitialFile] = {}
    repeated: dict[NodePlan, InitialFile] = {}
    for plan in after.active_nodes:
        if plan.node_id not in alive or (kind := _required_file_kind(after, plan.plain_port)) is None:
            continue
        file = kind(target=Target.for_local_node(after, plan), last_active_ms=clock.monotonic_ms())
        if is_dropped or kind is not _required_file_kind(before, plan.plain_port):
            new[plan] = file
        elif kind.SETTING in given:
            repeated[plan] = file
    poll_pending(new.values())
    retried = map_concurrently(InitialFile.retry, repeated.values())
    return new | dict(compress(repeated.items(), retried))


def _required_file_kind(config: ClusterConfig, plain_port: int) -> type[InitialFile] | None:
    """Return the kind of file that a port's nodes would load after a crash."""
    settings = shard_settings(config, plain_port)
    if settings.values.get("appendonly", "").lower() == "yes":
        return InitialAof
    # As in Redis, a client's `CONFIG SET save` takes no snapshot.
    has_save_points = settings.values.get("save", "").strip() and settings.source("save") is not Source.CLIENT
    return InitialSnapshot if has_save_points else None


@attrs.define(kw_only=True)
class InitialFile(abc.ABC):
    """Tracks a persistence file that a node writes for the first time.

    `last_active_ms` is when the node last reported that it is writing. `keys` holds the written and total key
    counts.
    """

    SETTING: ClassVar[str]
    """The setting that enables this kind of file."""
    RETRY_COMMANDS: ClassVar[Sequence[tuple[str, ...]]] = ()
    """Commands that retry the write, if polling the progress does not trigger a retry."""

    target: Target
    last_active_ms: int
    keys: tuple[int, int] = (0, 0)
    is_complete: bool = False
    problem: str = ""

    def poll(self) -> None:
        """Poll the node's progress. Blocks briefly."""
        now_ms = clock.monotonic_ms()
        try:
            is_writing = self._query_progress()
        except OSError:
            is_writing = False
        if is_writing:
            self.last_active_ms = now_ms
        elif now_ms - self.last_active_ms >= UNRESPONSIVE_TIMEOUT_MS:
            self.problem = "did not start writing its data"

    def retry(self) -> bool:
        """Retry the write if the file is incomplete. Return True if the caller must wait for the write.
        Blocks.
        """
        try:
            [info] = execute(self.target, [("INFO", "persistence")])
            if not isinstance(info, str) or not self.is_missing(parse_info_fields(info)):
                return False
            if self.RETRY_COMMANDS:
                execute(self.target, self.RETRY_COMMANDS)
        except OSError:
            # The wait loop polls the node again and applies the usual timeout.
            return True
        return True

    @staticmethod
    @abc.abstractmethod
    def is_missing(fields: Mapping[str, str]) -> bool:
        """True if INFO persistence shows that the node has no complete file."""

    def _query_progress(self) -> bool:
        """True if the node is writing the file or has finished. Raises `OSError`."""
        [info] = execute(self.target, [("INFO", "persistence")])
        return isinstance(info, str) and self.update_from_info(parse_info_fields(info))

    @abc.abstractmethod
    def update_from_info(self, fields: Mapping[str, str]) -> bool:
        """Update the state from INFO persistence. Return True if the node is writing the file or has
        finished.
        """

    def _record_progress(self, fields: Mapping[str, str]) -> None:
        """Record the node's progress."""
        written, total = (
            int(fields.get(f"current_save_keys_{name}", "0")) for name in ("processed", "total")
        )
        self.keys = (written, total) if total else self.keys

    def _mark_complete(self) -> None:
        self.keys = (self.keys[1], self.keys[1])
        self.is_complete = True


class InitialAof(InitialFile):
    """An AOF, which is unusable until its first base file is complete."""

    SETTING = "appendonly"
    RETRY_COMMANDS = (("BGREWRITEAOF",),)

    @staticmethod
    def is_missing(fields: Mapping[str, str]) -> bool:
        if fields.get("aof_enabled") != "1":
            return False
        is_writing = "1" in (fields.get("aof_rewrite_in_progress"), fields.get("aof_rewrite_scheduled"))
        is_first = fields.get("aof_base_size") == "0" and is_writing
        return is_first or fields.get("aof_last_bgrewrite_status") == "err"

    def update_from_info(self, fields: Mapping[str, str]) -> bool:
        if fields.get("loading") == "1":
            return True
        if fields.get("aof_enabled") != "1":
            return False
        if fields.get("aof_last_write_status") == "err":
            self.problem = "cannot write its append-only file"
        elif "1" in (fields.get("aof_rewrite_in_progress"), fields.get("aof_rewrite_scheduled")):
            self._record_progress(fields)
        elif fields.get("aof_last_bgrewrite_status") == "err":
            self.problem = "could not rewrite its append-only file"
        else:
            self._mark_complete()
        return True


@attrs.define(kw_only=True)
class InitialSnapshot(InitialFile):
    """An RDB snapshot. It must be triggered explicitly, because save points only count new changes.

    `awaited_save` is the `rdb_saves` value of the awaited save, or 0 before the save is requested.
    """

    SETTING = "save"

    awaited_save: int = 0

    @staticmethod
    def is_missing(fields: Mapping[str, str]) -> bool:
        return fields.get("rdb_last_bgsave_status") == "err"

    def _query_progress(self) -> bool:
        if self.awaited_save:
            return super()._query_progress()
        reply, info = execute(self.target, [("BGSAVE", "SCHEDULE"), ("INFO", "persistence")])
        fields = parse_info_fields(info) if isinstance(info, str) else {}
        if not fields or fields.get("loading") == "1":
            return bool(fields)
        # An RDB save that is already running is sufficient. Any other kind of save has to finish first.
        is_scheduled = isinstance(reply, str) and "scheduled" in reply
        self.awaited_save = int(fields["rdb_saves"]) + is_scheduled
        return self.update_from_info(fields)

    def update_from_info(self, fields: Mapping[str, str]) -> bool:
        if fields.get("rdb_bgsave_in_progress") == "1":
            self._record_progress(fields)
        elif int(fields["rdb_saves"]) < self.awaited_save:
            return False
        elif fields.get("rdb_last_bgsave_status") == "err":
            self.problem = "could not save its data"
        else:
            self._mark_complete()
        return True


def poll_pending(files: Iterable[InitialFile]) -> bool:
    """Poll the files that are still being written, and return whether there were any. Blocks briefly."""
    pending = [file for file in files if not (file.is_complete or file.problem)]
    map_concurrently(InitialFile.poll, pending)
    return bool(pending)
