"""Migrates slots in a running cluster through its bus, as the CLI does."""

import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Self

from pycluster.bus.process import SOCKET_NAME
from pycluster.client import Cluster
from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.messages.local import decode, encode
from pycluster.cluster.messages.requests import RequestDone, TransferProgress, TransferSlots
from pycluster.cluster.slots import SlotRange
from pycluster.runtime.frames import FrameDecoder, encode_frame

REPLY_TIMEOUT_S = 60.0


class SlotTransfer:
    """A running slot migration. Closing it cancels the migration of the slots that have not moved yet."""

    def __init__(self, directory: Path, transfers: tuple[Transfer, ...]) -> None:
        self._decoder = FrameDecoder()
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self._socket.settimeout(REPLY_TIMEOUT_S)
        self._socket.connect(str(directory / SOCKET_NAME))
        self._socket.sendall(encode_frame(encode(TransferSlots(request_id=1, transfers=transfers))))

    def progress(self) -> Iterator[TransferProgress]:
        """Yield the bus's progress reports until the migration ends. Raises `AssertionError` if it fails."""
        while isinstance(message := self._receive(), TransferProgress):
            yield message
        assert isinstance(message, RequestDone)
        assert not message.problem, message

    def wait(self) -> None:
        """Wait until all slots have moved."""
        for _ in self.progress():
            pass

    def wait_started(self) -> None:
        """Wait until the first keys have been sent."""
        for progress in self.progress():
            if any(each.keys_sent or each.has_moved for each in progress.states):
                return

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exc_info: object) -> None:
        self._socket.close()

    def _receive(self) -> object:
        while (frame := self._decoder.next_frame()) is None:
            data = self._socket.recv(65_536)
            assert data, "the bus closed the connection"
            self._decoder.feed(data)
        return decode(frame)


def transfer_between(client: Cluster[str], source: int, target: int, slots: SlotRange) -> Transfer:
    """Describe a transfer of `slots` between the shards of the nodes at two ports."""
    shard_ids = {
        port: client.execute("CLUSTER", "MYSHARDID", node=("127.0.0.1", port)) for port in (source, target)
    }
    return Transfer(source=shard_ids[source], target=shard_ids[target], slots=(slots,))
