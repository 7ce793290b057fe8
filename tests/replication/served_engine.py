"""A bare engine that runs in its own thread, for tests of node-to-node interaction."""

import select
import socket
import threading
from collections.abc import Callable
from concurrent.futures import Future
from queue import SimpleQueue
from types import TracebackType
from typing import Any, Self

import redis

from pycluster.node._engine import Engine

HOST = "127.0.0.1"
SECRET = "secret"
INTERNAL_USER = "internal connection"


class ServedEngine:
    """A cluster node without a bus. The test assigns the slots."""

    HAS_SLOTS = True

    def __init__(self, digit: str, **settings: str) -> None:
        self._engine = Engine(
            config={"enable-debug-command": "yes", **settings},
            cluster=self.HAS_SLOTS,
            node_id=digit * 40,
            run_id=digit * 40,
        )
        self._engine.set_secret(SECRET)
        self.port = self._engine.listen(HOST, 0)
        self._calls: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        self._wakeup_sender, self._wakeup_receiver = socket.socketpair()
        self._wakeup_receiver.setblocking(False)
        self._engine.watch(self._wakeup_receiver.fileno())
        self._thread = threading.Thread(target=self._serve, name=f"engine {digit}")

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._calls.put(None)
        self._wakeup_sender.send(b"x")
        self._thread.join()
        self._engine.close()
        self._wakeup_sender.close()
        self._wakeup_receiver.close()

    def call[T](self, work: Callable[[Engine], T]) -> T:
        """Run `work` on the engine's thread between two event-loop iterations, and return its result."""
        result: Future[T] = Future()

        def run() -> None:
            try:
                result.set_result(work(self._engine))
            except Exception as error:
                result.set_exception(error)

        self._calls.put(run)
        self._wakeup_sender.send(b"x")
        return result.result(timeout=30)

    def client(self, **options: Any) -> redis.Redis:
        """Return a non-cluster client for this node."""
        return redis.Redis(port=self.port, socket_timeout=30, **options)

    def _serve(self) -> None:
        while True:
            select.select([self._engine.fileno()], [], [])
            for request in self._engine.turn(budget_us=1_000):
                self._engine.reply(request.id, None)
            try:
                self._wakeup_receiver.recv(1_000)
            except BlockingIOError:
                continue
            while not self._calls.empty():
                call = self._calls.get()
                if call is None:
                    return
                call()


class PlainEngine(ServedEngine):
    """A node without slots, like that of a plain port."""

    HAS_SLOTS = False
