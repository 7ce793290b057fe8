"""A network that counts round trips, independently of the machine's speed.

It holds all data until every participating thread sleeps, and then delivers that data in one *step*, which is
half a round trip. A new connection waits two steps for its TCP handshake. Bandwidth is unlimited.
"""

import selectors
import socket
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import attrs
from proxy.clusters import HOST, MEBIBYTE

HANDSHAKE_STEPS = 2
POLL_INTERVAL_S = 0.001
OWN_THREADS = Path("/proc/self/task")


@attrs.define
class _Flow:
    """One direction of a connection."""

    source: socket.socket
    target: socket.socket
    delay_steps: int = 0
    held: bytes = b""
    released: bytes = b""
    has_eof: bool = False

    def transfer(self) -> bool:
        """Send released data and hold new data. Return whether there was any."""
        sent_count, received = 0, b""
        try:
            with suppress(BlockingIOError):
                if self.released:
                    sent_count = self.target.send(self.released, socket.MSG_DONTWAIT)
            with suppress(BlockingIOError):
                received = self.source.recv(MEBIBYTE, socket.MSG_DONTWAIT)
                self.has_eof = not received
                # A delayed acknowledgement could postpone the sender's remaining data to a later step.
                self.source.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
        except ConnectionError:
            self.released, self.has_eof = b"", True
        self.held, self.released = self.held + received, self.released[sent_count:]
        return bool(sent_count or received)

    def step(self) -> None:
        """Advance by half a round trip."""
        if self.delay_steps:
            self.delay_steps -= 1
        else:
            self.held, self.released = b"", self.released + self.held


class LockStepNetwork:
    """Connects the processes `pids` and the threads that this process starts later."""

    def __init__(self, pids: Iterable[int]) -> None:
        self._thread_folders = [OWN_THREADS, *(Path(f"/proc/{pid}/task") for pid in pids)]
        self._ignored_threads = set(OWN_THREADS.iterdir())
        self._listeners: list[socket.socket] = []
        self._selector = selectors.PollSelector()
        self._connections: list[tuple[_Flow, _Flow]] = []

    def route_to(self, port: int) -> int:
        """Return a port that leads to the local `port` through this network."""
        listener = socket.create_server((HOST, 0))
        self._listeners.append(listener)
        self._selector.register(listener, selectors.EVENT_READ, (listener, port))
        return int(listener.getsockname()[1])

    def run(self, action: Callable[[], object]) -> float:
        """Run `action` in a thread, and return its number of round trips."""
        steps_count = 0
        with ThreadPoolExecutor(1) as executor:
            result = executor.submit(action)
            self._settle()
            while not result.done():
                steps_count += self._step()
        result.result()
        while self._step():
            pass
        return steps_count / 2

    def close(self) -> None:
        """Close all sockets."""
        for each in (*self._listeners, *(flow.source for flow in self._flows())):
            each.close()

    def _flows(self) -> list[_Flow]:
        return [flow for pair in self._connections for flow in pair]

    def _step(self) -> bool:
        """Deliver the held data, and return whether there was any."""
        has_data = any(flow.held for flow in self._flows())
        for flow in self._flows() if has_data else ():
            flow.step()
        self._settle()
        return has_data

    def _settle(self) -> None:
        """Transfer data until all threads have slept throughout an attempt that transferred nothing."""
        while True:
            before = self._sleeping_threads()
            if not self._transfer() and before is not None and before == self._sleeping_threads():
                return
            time.sleep(POLL_INTERVAL_S)

    def _transfer(self) -> bool:
        ready = [key.data for key, _ in self._selector.select(0)]
        for listener, port in ready:
            client, server = listener.accept()[0], socket.create_connection((HOST, port))
            for each in (client, server):
                each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._connections.append((_Flow(client, server, HANDSHAKE_STEPS), _Flow(server, client)))
        active = [flow for flow in self._flows() if flow.transfer()]
        ended = [
            pair
            for pair in self._connections
            if any(flow.has_eof and not flow.held and not flow.released for flow in pair)
        ]
        for pair in ended:
            self._connections.remove(pair)
            for flow in pair:
                flow.source.close()
        return bool(ready or active or ended)

    def _sleeping_threads(self) -> list[str] | None:
        """Return each thread's counts of context switches, or None unless all threads sleep."""
        threads = {thread for folder in self._thread_folders for thread in folder.iterdir()}
        try:
            statuses = [(thread / "status").read_text() for thread in sorted(threads - self._ignored_threads)]
        except FileNotFoundError, ProcessLookupError:
            return None
        if not all("State:\tS" in status for status in statuses):
            return None
        return [status.partition("voluntary_ctxt_switches")[2] for status in statuses]
