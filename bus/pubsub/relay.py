"""Forwards published messages between this host's nodes and other hosts.

A node sends all messages for remote nodes to the bus over a single link. Each local node likewise receives
messages from other hosts over a single link. The number of links thus scales with the number of local nodes,
and a slow node does not delay the others.
"""

import logging
from collections.abc import Callable, Sequence
from pathlib import Path

import trio

from pycluster.bus.pubsub.queue import MessageQueue
from pycluster.cluster.pubsub.frames import BatchReader, LinkError, encode_hello
from pycluster.cluster.view import NodeId
from pycluster.runtime.frames import RECEIVE_BYTES
from pycluster.runtime.sockets.private_socket import listen_privately

log = logging.getLogger(__name__)

RELAY_SOCKET_NAME = "hosts.sock"
"""The socket in the cluster directory through which local nodes reach remote nodes."""


class PubSubRelay:
    """Maintains the pub/sub links between this host's nodes and its bus while :meth:`run` is running.

    Args:
        directory: Contains the sockets.
        sender: The sender id presented to nodes.
        link_of: Returns the name of a local node's socket, or None if it has not announced one.
        send_to_remote: Called with messages for remote nodes.
        on_links_change: Called after a node's link has opened or closed, with whether messages may be lost.
    """

    def __init__(
        self,
        directory: Path,
        sender: str,
        link_of: Callable[[NodeId], str | None],
        send_to_remote: Callable[[Sequence[NodeId], bytes], None],
        on_links_change: Callable[[bool], None],
    ) -> None:
        self._directory = directory
        self._sender = sender
        self._link_of = link_of
        self._send_to_remote = send_to_remote
        self._on_links_change = on_links_change
        self.publishers_count = 0
        """The number of local nodes that are connected, and can therefore send messages to other hosts."""
        self._queues: dict[NodeId, MessageQueue] = {}
        self._tasks: trio.Nursery | None = None

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Forward messages until cancelled. Reports started once nodes can connect."""
        path = self._directory / RELAY_SOCKET_NAME
        listener = trio.SocketListener(trio.socket.from_stdlib_socket(listen_privately(path)))
        try:
            async with trio.open_nursery() as self._tasks:
                task_status.started()
                try:
                    await trio.serve_listeners(self._receive_from_node, [listener])
                finally:
                    # The connections to other hosts are served by tasks that may outlive this one.
                    self._tasks = None
        finally:
            path.unlink(missing_ok=True)

    def deliver(self, node_ids: Sequence[NodeId], messages: bytes) -> None:
        """Queue a batch of complete messages from another host for local nodes."""
        for node_id in node_ids:
            queue = self._queues.get(node_id)
            if queue is None:
                link = self._link_of(node_id)
                if link is None or self._tasks is None:
                    continue
                queue = self._queues[node_id] = MessageQueue(f"node {node_id:.8}")
                self._tasks.start_soon(self._send_to_node, node_id, self._directory / link, queue)
            queue.put((node_id,), messages)

    async def _receive_from_node(self, stream: trio.SocketStream) -> None:
        reader = BatchReader()
        self.publishers_count += 1
        self._on_links_change(False)
        async with stream:
            try:
                while data := await stream.receive_some(RECEIVE_BYTES):
                    for node_ids, messages in reader.feed(data):
                        self._send_to_remote(node_ids.decode(errors="replace").split(), messages)
            except (LinkError, trio.BrokenResourceError) as exc:
                log.warning("pub/sub link from node %s closed: %s", reader.sender or "(unknown)", exc)
        self.publishers_count -= 1
        self._on_links_change(reader.expects_more)

    async def _send_to_node(self, node_id: NodeId, path: Path, queue: MessageQueue) -> None:
        """Send queued messages to a node until it disconnects. The next message opens a new link."""
        try:
            async with await trio.open_unix_socket(path) as stream, trio.open_nursery() as tasks:
                tasks.start_soon(_send_all, stream, encode_hello(self._sender), queue, tasks.cancel_scope)
                # The node never sends on this link, so the read returns when the node exits. This detects the
                # exit before the node's next incarnation starts.
                await stream.receive_some(1)
                tasks.cancel_scope.cancel()
        except* (OSError, trio.BrokenResourceError) as group:
            log.info("pub/sub link to node %s closed: %s", node_id, group.exceptions[0])
        finally:
            del self._queues[node_id]


async def _send_all(
    stream: trio.SocketStream, greeting: bytes, queue: MessageQueue, scope: trio.CancelScope
) -> None:
    try:
        await stream.send_all(greeting)
        while True:
            _, messages = await queue.take()
            await stream.send_all(messages)
    except trio.BrokenResourceError:
        scope.cancel()
