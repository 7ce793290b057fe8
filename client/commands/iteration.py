# Generated from async_iteration.py by scripts/generate blocking. Do not edit.
"""Iterators that page through the keyspace and through large hashes, sets and sorted sets."""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from pycluster.client.address import Address
from pycluster.client.commands import info
from pycluster.client.commands.replies import Cast
from pycluster.client.commands.scan import ScanCursor, new_key_scan_cursor, page_items
from pycluster.client.commands.scan_coverage import (
    ALL_SLOTS,
    Coverage,
    NodeState,
    Ownership,
    has_portable_cursors,
)
from pycluster.client.errors import ClusterError, ResponseError
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import Argument, encode
from pycluster.client.slots import key_slot

if TYPE_CHECKING:
    from pycluster.client.executors.executor import Executor


class Iteration[V: (bytes, str)](ABC):
    """The SCAN-based iterators of the blocking client.

    An element that exists for the entire iteration is returned at least once, or the iteration raises an
    error. pycluster's cursors guarantee this. On other servers, :class:`Coverage` verifies the scan.
    """

    if TYPE_CHECKING:  # the executors are a higher layer
        _executor: Executor
    hscan: Any
    sscan: Any
    zscan: Any

    @property
    @abstractmethod
    def primaries(self) -> tuple[Address, ...]:
        """The addresses of the known primaries."""

    @abstractmethod
    def _ensure_loaded(self) -> None:
        """Load the slot table unless it is already loaded."""

    @abstractmethod
    def execute(
        self, *args: Argument, node: Address | tuple[str, int] | None = None, binary: bool = False
    ) -> Any:
        """Execute an arbitrary command."""

    def scan_iter(
        self,
        match: Argument | None = None,
        count: int | None = None,
        _type: str | None = None,
        *,
        type: str | None = None,
    ) -> Iterator[V]:
        """Iterate over all keys, in no particular order.

        A key that exists for the entire iteration is returned at least once, also across failovers, restarts
        and slot migrations. It may be returned more than once.

        Args:
            match: Return only keys that match this glob pattern.
            count: A hint for how many keys the server examines per call.
            type: Return only keys of this data type.
            _type: Alias of ``type``, for compatibility with redis-py.

        Raises:
            TryAgainError: The scan could not be completed, because slots keep moving.
        """
        cursor = new_key_scan_cursor(match, count, type, _type)
        self._ensure_loaded()
        server = self._query_server_info()
        if self._executor.router.slots.sharded:
            cursor = cursor.restarted("CLUSTERSCAN")
            # A user who may not run INFO may still be allowed to run CLUSTERSCAN.
            is_portable = (not server or has_portable_cursors(server)) and self._start_cluster_scan(cursor)
        else:
            is_portable = has_portable_cursors(server)
        if is_portable:
            for page in self._key_pages(cursor):
                for key in page:
                    yield key
            return
        pages = self._verified_pages(
            ALL_SLOTS, lambda: self.primaries, lambda node: self._key_pages(cursor.restarted(), node)
        )
        for page in pages:
            for key in page:
                yield key

    def hscan_iter(
        self,
        name: Argument,
        match: Argument | None = None,
        count: int | None = None,
        no_values: bool | None = None,
    ) -> Iterator[Any]:
        """Iterate over the ``(field, value)`` pairs of a hash, or only over its fields if ``no_values`` is
        set.
        """
        return self._scan_items(self.hscan, name, match=match, count=count, no_values=no_values)

    def sscan_iter(
        self, name: Argument, match: Argument | None = None, count: int | None = None
    ) -> Iterator[V]:
        """Iterate over the members of a set with SSCAN."""
        return self._scan_items(self.sscan, name, match=match, count=count)

    def zscan_iter(
        self,
        name: Argument,
        match: Argument | None = None,
        count: int | None = None,
        score_cast_func: Cast = float,
    ) -> Iterator[tuple[V, Any]]:
        """Iterate over the ``(member, score)`` pairs of a sorted set with ZSCAN."""
        return self._scan_items(self.zscan, name, match=match, count=count, score_cast_func=score_cast_func)

    def _start_cluster_scan(self, cursor: ScanCursor) -> bool:
        """Send the first CLUSTERSCAN, which returns no keys. Returns false if the server refuses it."""
        reply = self._execute_if_allowed(cursor.next_command() or ())
        if reply is not None:
            cursor.advance(reply)
        return reply is not None

    def _key_pages(self, cursor: ScanCursor, node: Address | None = None) -> Iterator[Any]:
        """Yield the pages of ``node``, or of the primaries that the cursor routes to."""
        while (args := cursor.next_command()) is not None:
            yield cursor.advance(self._send(args, key=args[1], node=node))

    def _scan_items(self, scan: Any, name: Argument, **scan_options: Any) -> Iterator[Any]:
        def pages_from(cursor: int) -> Iterator[Any]:
            while True:
                cursor, page = scan(name, cursor, **scan_options)
                yield page
                if cursor == 0:
                    return

        def owner() -> Address:
            return self._executor.router.node_for(name, None)

        cursor, first_page = scan(name, 0, **scan_options)
        if cursor == 0 or has_portable_cursors(self._query_server_info(key=name)):
            for item in page_items(first_page):
                yield item
            if cursor == 0:
                return
            for page in pages_from(cursor):
                for item in page_items(page):
                    yield item
            return
        # The process that returned the earlier pages is unknown, so the scan starts again.
        pages = self._verified_pages(1 << key_slot(encode(name)), lambda: (owner(),), lambda _: pages_from(0))
        for page in pages:
            for item in page_items(page):
                yield item

    def _verified_pages(
        self,
        slots: int,
        nodes: Callable[[], Sequence[Address]],
        pages_of: Callable[[Address], Iterator[Any]],
    ) -> Iterator[Any]:
        """Yield the pages of each node that owns some of ``slots``, until every slot is covered."""
        coverage, executor = Coverage(slots), self._executor
        while True:
            for node in nodes():
                try:
                    before = self._query_node_state(node)
                    if before.ownership.slots & coverage.remaining:
                        yield from pages_of(node)
                        coverage.record_pass(before, self._query_node_state(node))
                except ClusterError as exc:
                    if not coverage.record_failure(node, exc):
                        raise
            if not coverage.remaining:
                return
            time.sleep(coverage.next_round_delay_s())
            executor.router.refresh.request()
            executor.refresh_slots_within(executor.options.timeout_ms)

    def _query_node_state(self, node: Address) -> NodeState:
        ownership = Ownership(ALL_SLOTS)
        if self._executor.router.slots.sharded:
            nodes = self._execute_if_allowed(("CLUSTER", "NODES"), node=node)
            ownership = Ownership.from_cluster_nodes(nodes or b"") or Ownership.from_cluster_slots(
                self.execute("CLUSTER", "SLOTS", node=node, binary=True), node
            )
            # A restarted primary lists its slots while it is still empty and waits for a failover.
            state = info.parse(self._execute_if_allowed(("CLUSTER", "INFO"), node=node) or b"")
            if state.get("cluster_state") == "fail":
                ownership = Ownership(0)
        run_id = (self._query_server_info(node=node)).get("run_id")
        return NodeState(None if run_id is None else str(run_id), ownership)

    def _query_server_info(
        self, *, key: Argument | None = None, node: Address | None = None
    ) -> dict[str, Any]:
        """Return the fields of ``INFO server``, or no fields if the server refuses the command."""
        return info.parse(self._execute_if_allowed(("INFO", "server"), key=key, node=node) or b"")

    def _execute_if_allowed(
        self, args: tuple[Argument, ...], *, key: Argument | None = None, node: Address | None = None
    ) -> Any:
        """Like :meth:`_send`, but return strings as bytes, and None if the server refuses the command."""
        try:
            return self._send(args, key=key, node=node, binary=True)
        except ResponseError as exc:
            if exc.code in ("ERR", "NOPERM"):
                return None
            raise

    def _send(
        self,
        args: tuple[Argument, ...],
        *,
        key: Argument | None = None,
        node: Address | None = None,
        binary: bool = False,
    ) -> Any:
        """Execute a read on ``node`` if it is given, else on the primary of ``key``, else on any primary."""
        if node is not None:
            return self.execute(*args, node=node, binary=binary)
        request = Request[Any](args, key, Access.IDEMPOTENT, binary=binary)
        return self._executor.call(request, self._executor.options.timeout_ms)
