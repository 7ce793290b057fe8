"""Defers the commands that change the cluster until a starting node is connected to its bus.

A node answers PING before that, and scripts take that reply as the signal to create a cluster.
"""

from collections.abc import Awaitable
from functools import partial
from inspect import isawaitable

import trio

from pycluster.node.commands.handling import CommandCall, Handler, HandlerTable
from pycluster.node.replies import CommandReply

CONNECT_TIMEOUT_S = 10
"""After this time, a deferred command runs anyway and reports that the bus is not connected."""


def deferred_until(connected: trio.Event, table: HandlerTable) -> HandlerTable:
    """Return the handlers of `table`, changed so that they first wait for `connected`."""

    def handle(handler: Handler, call: CommandCall) -> CommandReply | Awaitable[CommandReply]:
        return handler(call) if connected.is_set() else handle_later(handler, call)

    async def handle_later(handler: Handler, call: CommandCall) -> CommandReply:
        with trio.move_on_after(CONNECT_TIMEOUT_S):
            await connected.wait()
        result = handler(call)
        return await result if isawaitable(result) else result

    return {name: partial(handle, handler) for name, handler in table.items()}
