"""The pure-Python implementation of the accelerator, which defines its behaviour.

Each module has a counterpart of the same name in `crates/accelerator/src/`. The native code handles only
common, valid input. For any other input it calls the function in this package, so both implementations raise
the same errors.
"""

from pycluster.client.protocol.accelerator.pure.commands import PackedCommands
from pycluster.client.protocol.accelerator.pure.multi_key import (
    group_by_slot,
    merge_in_order,
    pack_each,
    pack_parts,
)
from pycluster.client.protocol.accelerator.pure.queue import CommandList, Queued
from pycluster.client.protocol.accelerator.pure.replies import find_instances, read_replies, store_results
from pycluster.client.protocol.accelerator.pure.requests import RequestFields, pack_chunk
from pycluster.client.protocol.accelerator.pure.sockets import accelerate_transport, load_blocking_recv
from pycluster.client.protocol.resp import pack as pack_command

__all__ = [
    "CommandList",
    "PackedCommands",
    "Queued",
    "RequestFields",
    "accelerate_transport",
    "find_instances",
    "group_by_slot",
    "load_blocking_recv",
    "merge_in_order",
    "pack_chunk",
    "pack_command",
    "pack_each",
    "pack_parts",
    "read_replies",
    "store_results",
]
