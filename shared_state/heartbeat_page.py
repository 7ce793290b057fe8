"""Reads the heartbeat page that a node writes to shared memory; see `Engine.heartbeat_page`."""

import os
import struct
from contextlib import suppress

import attrs

_FIELDS, _NAMES_OFFSET = struct.Struct("=5Q"), 64


@attrs.frozen(kw_only=True)
class HeartbeatSample:
    """One reading of a node's heartbeat page.

    Attributes:
        loop_counter: A counter that advances with the node's event loop. It is odd while the node is working.
        command: The last command that started in this iteration of the event loop; empty if none.
        replication_offset: The node's replication offset, in bytes.
        up_to_date_offset: The offset that a replica must have reached to be up to date; see `FinalPosition`.
        is_command_finished: Whether `command` has finished.
    """

    loop_counter: int
    command: str
    replication_offset: int
    up_to_date_offset: int = 0
    is_command_finished: bool = False

    @property
    def running_command(self) -> str:
        """The command being executed; empty if none."""
        return "" if self.is_command_finished else self.command

    @property
    def is_idle(self) -> bool:
        """Whether the node was idle, waiting for events."""
        return self.loop_counter % 2 == 0


class HeartbeatPage:
    """The heartbeat page of one process. It stays readable after the process has exited."""

    def __init__(self, pid: int, descriptor: int) -> None:
        """Open the page. Raises `OSError` if the process has exited or has no such file descriptor."""
        self._file = os.open(f"/proc/{pid}/fd/{descriptor}", os.O_RDONLY | os.O_CLOEXEC)
        self._command_names = (
            os.pread(self._file, 1 << 20, _NAMES_OFFSET).decode("ascii", "replace").splitlines()
        )

    def read(self) -> HeartbeatSample:
        """Read the current heartbeat."""
        loop_counter, command, replication_offset, up_to_date_offset, is_command_finished = _FIELDS.unpack(
            os.pread(self._file, _FIELDS.size, 0)
        )
        name = self._command_names[command - 1] if 0 < command <= len(self._command_names) else ""
        return HeartbeatSample(
            loop_counter=loop_counter,
            command=name,
            replication_offset=replication_offset,
            up_to_date_offset=up_to_date_offset,
            is_command_finished=bool(is_command_finished),
        )

    def close(self) -> None:
        with suppress(OSError):
            os.close(self._file)
