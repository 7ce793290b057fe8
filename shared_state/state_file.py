"""Reads and writes `bus.state`. It is updated in place, so a save takes one fsync and no new disk space."""

import os
from pathlib import Path

from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.runtime.files import replace_file
from pycluster.shared_state.migrations.state_version_1 import convert_version_1
from pycluster.shared_state.state_format import (
    area_bytes_for,
    area_offset,
    encode_area,
    encode_body,
    encode_header,
    parse,
)


class StateFile:
    """The state file of one host. Only one writer may use it at a time."""

    def __init__(self, path: Path, *, seq: int = 0, area_bytes: int = 0) -> None:
        self.path = path
        self._seq = seq
        self._area_bytes = area_bytes

    def save(self, state: PersistentState) -> None:
        """Persist the state atomically: after a crash, the file holds the new or the previous state.

        Raises:
            OSError: the file cannot be written.
        """
        body = encode_body(state)
        content = encode_area(self._seq + 1, body)
        if len(content) > self._area_bytes:
            self._replace(body)
            return
        with self.path.open("r+b") as file:
            file.seek(area_offset(self._seq + 1, self._area_bytes))
            file.write(content)
            file.flush()
            os.fdatasync(file.fileno())
        self._seq += 1

    def _replace(self, body: bytes) -> None:
        """Atomically replace the file with a new file whose areas are large enough for `body`."""
        area_bytes, seq = area_bytes_for(body), self._seq + 1
        # Write real zeros instead of leaving a hole, so that later saves cannot fail on a full disk.
        content = bytearray(encode_header(area_bytes) + bytes(2 * area_bytes))
        area, offset = encode_area(seq, body), area_offset(seq, area_bytes)
        content[offset : offset + len(area)] = area
        replace_file(self.path, bytes(content))
        self._seq, self._area_bytes = seq, area_bytes


def load(path: Path) -> tuple[StateFile, PersistentState]:
    """Read a state file. Return a `StateFile` for further saves, and the file's contents.

    Raises:
        StateFileError: the file is corrupt or has an unknown format version.
        OSError: the file cannot be read.
    """
    data = path.read_bytes()
    if (converted := convert_version_1(data)) is not None:
        return StateFile(path), converted
    saved = parse(data)
    return StateFile(path, seq=saved.seq, area_bytes=saved.area_bytes), saved.state
