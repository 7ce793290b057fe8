"""A user-space network link that forwards frames between two interfaces with a delay and random loss.

It replaces netem, which many kernels lack.
"""

import os
import random
import select
import socket
import struct
import subprocess
import sys
import threading
import time
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress

FRAME_BYTES_MAX = 80 * 1024
"""With segmentation offload, the kernel delivers several TCP segments as one frame."""
BUFFER_BYTES = 16 * 1024 * 1024
FRAMES_MAX = 10_000
"""Maximum number of frames in flight. Further frames are dropped, as by any full queue."""
FRAMES_PER_BATCH_MAX = 100
"""Maximum number of frames read from one interface before switching to the other."""
NICENESS = -20
"""A real network does not slow down when the hosts are busy."""

# From linux/if_packet.h and linux/if_ether.h.
SOL_PACKET = 263
PACKET_ADD_MEMBERSHIP, PACKET_MR_PROMISC = 1, 1
PACKET_VNET_HDR = 15
ETH_P_ALL = 3
SO_SNDBUFFORCE, SO_RCVBUFFORCE = 32, 33


@contextmanager
def link_process(pairs: Iterable[tuple[str, str]], delay_ms: float, loss: float = 0.0) -> Iterator[int]:
    """Run a `SlowLink` for each pair of interfaces, in a process that does not share the caller's GIL.

    Yields:
        The pid of the process.

    Raises:
        OSError: The process failed to start.
    """
    argv = [sys.executable, "-IS", __file__, str(delay_ms), str(loss), *map(",".join, pairs)]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, process_group=0) as process:
        try:
            if process.stdout is None or not process.stdout.readline():
                raise OSError("the process that delays packets did not start")
            yield process.pid
        finally:
            process.kill()


class SlowLink:
    """Connects two interfaces in this thread's network namespace until it is closed.

    Args:
        first: Name of the first interface.
        second: Name of the second interface.
        delay_ms: The delay of each frame, in both directions.
        loss: The probability that a frame is dropped.
    """

    def __init__(self, first: str, second: str, delay_ms: float, loss: float = 0.0) -> None:
        self._loss = loss
        self._delay_s = delay_ms / 1_000
        self._ends = (_open_packet_socket(first), _open_packet_socket(second))
        self._frames: deque[tuple[float, socket.socket, bytes]] = deque()
        self._closing, self._close = socket.socketpair()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Drop the frames in flight and release the interfaces."""
        self._close.close()
        self._thread.join()
        for each in (*self._ends, self._closing):
            each.close()

    def _run(self) -> None:
        first, second = self._ends
        opposite = {first: second, second: first}
        while True:
            wait_s = max(self._frames[0][0] - time.monotonic(), 0) if self._frames else None
            ready, _, _ = select.select([*self._ends, self._closing], [], [], wait_s)
            if self._closing in ready:
                return
            for end in ready:
                self._receive(end, opposite[end])
            self._forward_due_frames()

    def _receive(self, source: socket.socket, target: socket.socket) -> None:
        for _ in range(FRAMES_PER_BATCH_MAX):
            try:
                frame, sender = source.recvfrom(FRAME_BYTES_MAX)
            except BlockingIOError:
                return
            if random.random() < self._loss:
                continue
            # A packet socket also sees outgoing frames, including those that this link sent.
            if sender[2] != socket.PACKET_OUTGOING and len(self._frames) < FRAMES_MAX:
                self._frames.append((time.monotonic() + self._delay_s, target, frame))

    def _forward_due_frames(self) -> None:
        while self._frames and self._frames[0][0] <= time.monotonic():
            _, target, frame = self._frames.popleft()
            try:
                target.send(frame)
            except BlockingIOError:
                # Drop the frame, as any full queue would.
                continue


def _open_packet_socket(interface: str) -> socket.socket:
    """Open a promiscuous packet socket on an interface.

    Each frame is preceded by a virtio-net header that marks the checksums that must still be computed.
    """
    end = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    end.setblocking(False)
    for buffer in (SO_SNDBUFFORCE, SO_RCVBUFFORCE):
        end.setsockopt(socket.SOL_SOCKET, buffer, BUFFER_BYTES)
    end.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    promiscuous = struct.pack("iHH8s", socket.if_nametoindex(interface), PACKET_MR_PROMISC, 0, b"")
    end.setsockopt(SOL_PACKET, PACKET_ADD_MEMBERSHIP, promiscuous)
    end.bind((interface, ETH_P_ALL))
    return end


def _serve(delay_ms: str, loss: str, *pairs: str) -> None:
    """Run the links of `link_process` until standard input closes."""
    # Containers may lack the capability, which only makes the delay less exact.
    with suppress(PermissionError):
        os.nice(NICENESS)
    for pair in pairs:
        first, second = pair.split(",")
        SlowLink(first, second, float(delay_ms), float(loss))
    print("up", flush=True)
    sys.stdin.read()


if __name__ == "__main__":
    _serve(*sys.argv[1:])
