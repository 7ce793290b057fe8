"""Finds the keys of migrating slots in a snapshot while it is copied. No I/O.

The snapshots of a slot's owner and of its importing node can contain the same key, so adding the key counts
of the two nodes would count it twice.
"""

from collections import defaultdict

from pycluster.client.slots import key_slot
from pycluster.transfer.snapshot_keys import KeyReader

KeysBySlot = dict[int, set[tuple[int, bytes]]]
"""The database and name of each key, by slot."""


class OpenSlotKeys:
    """Collects the keys of the slots in the bitmap `slots`.

    Attributes:
        keys: The keys so far. None if there are no such slots, or if the snapshot cannot be parsed.
    """

    def __init__(self, slots: int) -> None:
        self._slots = slots
        self._reader = KeyReader()
        self.keys: KeysBySlot | None = defaultdict(set) if slots else None

    def feed(self, chunk: memoryview) -> None:
        """Parse the next chunk of the snapshot."""
        if self.keys is None:
            return
        try:
            records = self._reader.feed(bytes(chunk))
        except ValueError:
            # The check of the snapshot's key count reports a corrupt snapshot or an unknown format.
            self.keys = None
            return
        for database, key, _expiry_ms, _value in records:
            if self._slots >> (slot := key_slot(key)) & 1:
                self.keys[slot].add((database, key))
