"""Moves a port's threads and its local primaries to one CPU core, and back."""

import contextlib
import json
import logging
import os
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Self

import attrs

from pycluster.node.file_names import NODE_RECORD_FILE_NAME
from pycluster.runtime.lifecycle.processes import ProcessIdentity

log = logging.getLogger(__name__)


@attrs.frozen
class LocalNode:
    """A node's process on this host, and the cores on which it was started."""

    process: ProcessIdentity
    cores: frozenset[int]

    @classmethod
    def find(cls, directory: Path, port: int) -> Self | None:
        """Read a node's process record. Return None if the node is down or has not recorded its cores."""
        try:
            record = json.loads((directory / "nodes" / str(port) / NODE_RECORD_FILE_NAME).read_bytes())
            process = ProcessIdentity.from_record(record)
            return None if process is None else cls(process, frozenset(record["cores"]))
        except (OSError, ValueError, KeyError) as exc:
            log.debug("node %d has no usable process record: %r", port, exc)
            return None

    def leave(self, core: int) -> None:
        """Restore the node's original affinity for all threads pinned to `core`, including inherited pins."""
        if self.process.is_alive():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                threads = [int(each.name) for each in Path(f"/proc/{self.process.pid}/task").iterdir()]
                _unpin(threads, core, self.cores)


def release_abandoned_node(node: LocalNode) -> None:
    """Undo the pin of an earlier proxy, which may have crashed."""
    with contextlib.suppress(ProcessLookupError):
        if len(cores := os.sched_getaffinity(node.process.pid)) == 1 and cores != node.cores:
            node.leave(*cores)


class SharedCore:
    """The affinity of a port's threads and of the serving threads of its local primaries."""

    def __init__(self, thread_ids: Sequence[int], nodes: Sequence[LocalNode]) -> None:
        self.thread_ids, self.nodes = thread_ids, nodes
        self.core: int | None = None

    def usable_cores(self) -> frozenset[int]:
        """Return the cores that can be shared: none if an operator or another port has changed an affinity.

        Raises:
            OSError: a thread has exited.
        """
        proxy_cores = os.sched_getaffinity(os.getpid())
        original = dict.fromkeys(self.thread_ids, frozenset(proxy_cores))
        original |= {node.process.pid: node.cores for node in self.nodes}
        for thread_id, cores in original.items():
            if os.sched_getaffinity(thread_id) != (cores if self.core is None else {self.core}):
                return frozenset()
        node_cores = frozenset[int]().union(*(node.cores for node in self.nodes))
        return node_cores & proxy_cores if len(proxy_cores) > 1 else frozenset()

    def move(self, core: int | None) -> None:
        """Pin the threads to `core`, or restore their affinity. Raises `OSError` if pinning fails."""
        if core == self.core:
            return
        if self.core is not None:
            _unpin(self.thread_ids, self.core, os.sched_getaffinity(os.getpid()))
            for node in self.nodes:
                node.leave(self.core)
        self.core = core
        if core is not None:
            pids = [node.process.pid for node in self.nodes if node.process.is_alive()]
            for thread_id in (*self.thread_ids, *pids):
                os.sched_setaffinity(thread_id, {core})


def _unpin(thread_ids: Iterable[int], core: int, cores: Iterable[int]) -> None:
    for thread_id in thread_ids:
        try:
            if os.sched_getaffinity(thread_id) == {core}:
                os.sched_setaffinity(thread_id, cores)
        except ProcessLookupError:
            continue
        except OSError as exc:
            log.warning("cannot release thread %d from core %d: %s", thread_id, core, exc)
