"""The operations that every command needs, and those whose cost grows with the size of a batch.

Each has two implementations with the same behaviour: the package `pure`, and the extension module `_native`,
which is built from `crates/accelerator` and ships in Linux wheels. This module selects one on import.
Callers use `accelerator.NAME(...)`, so that tests can substitute the other implementation.
"""

import os
from importlib import import_module
from importlib.util import find_spec
from types import ModuleType
from typing import TYPE_CHECKING, Final


def _load_native() -> ModuleType | None:
    """Return the extension module, or None if it is disabled, missing or owned by another import."""
    name = f"{__name__}._native"
    if os.environ.get("PYCLUSTER_PURE_PYTHON", "") not in ("", "0") or find_spec(name) is None:
        return None
    try:
        return import_module(name)
    except ImportError as exc:
        # The module loads once per process, so a second subinterpreter uses the pure implementation.
        if "already loaded" not in str(exc):
            raise
        return None


_loaded: Final = _load_native()
IS_NATIVE: Final = _loaded is not None
"""Whether the extension module is in use."""

if TYPE_CHECKING or _loaded is None:
    from pycluster.client.protocol.accelerator import pure as _implementation
else:
    _implementation = _loaded

CommandList = _implementation.CommandList
PackedCommands = _implementation.PackedCommands
Queued = _implementation.Queued
RequestFields = _implementation.RequestFields
accelerate_transport = _implementation.accelerate_transport
find_instances = _implementation.find_instances
group_by_slot = _implementation.group_by_slot
load_blocking_recv = _implementation.load_blocking_recv
merge_in_order = _implementation.merge_in_order
pack_chunk = _implementation.pack_chunk
pack_command = _implementation.pack_command
pack_each = _implementation.pack_each
pack_parts = _implementation.pack_parts
read_replies = _implementation.read_replies
store_results = _implementation.store_results
