"""In-process engines that act as cluster nodes, with slot ownership set directly by the test."""

import select
import threading
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from queue import Empty, SimpleQueue
from typing import Any, Self

from pycluster.cluster.slots import SLOT_COUNT
from pycluster.node._engine import Engine

HOST = "127.0.0.1"
CALL_DELAY_S = 0.01


class Engines:
    """A context manager that runs several engines on one thread, each on its own port.

    Initially every engine serves all slots.
    """

    def __init__(self, count: int, settings: Mapping[str, str] | None = None) -> None:
        self._settings = dict(settings or {})
        self.ports: list[int] = []
        self._calls: SimpleQueue[tuple[Callable[[list[Engine]], Any], Future[Any]]] = SimpleQueue()
        self._stopping = False
        self._thread = threading.Thread(target=self._serve, args=(count,), daemon=True)

    def call(self, function: Callable[[list[Engine]], Any]) -> Any:
        """Call ``function`` with the list of engines on the engine thread, and return its result."""
        done: Future[Any] = Future()
        self._calls.put((function, done))
        return done.result()

    def set_topology(
        self,
        index: int,
        owners: Mapping[range, int],
        *,
        mine: int,
        replica: bool = False,
        open_slots: tuple[tuple[int, int, bool], ...] = (),
    ) -> None:
        """Call ``Engine.set_topology`` on one engine. ``owners`` maps slot ranges to engine indices."""
        slot_owners = bytearray(b"\xff\xff" * SLOT_COUNT)
        for slots, owner in owners.items():
            slot_owners[2 * slots.start : 2 * slots.stop] = owner.to_bytes(2, "little") * len(slots)
        endpoints = [(HOST, port) for port in self.ports]

        def apply_topology(engines: list[Engine]) -> None:
            engines[index].set_topology(
                slot_owners=bytes(slot_owners),
                endpoints=endpoints,
                mine=mine,
                replica=replica,
                down_reason=None,
                open_slots=open_slots,
            )

        self.call(apply_topology)

    def __enter__(self) -> Self:
        self._thread.start()
        self.ports = self.call(lambda engines: [engine.listen(HOST, 0) for engine in engines])
        for index in range(len(self.ports)):
            self.set_topology(index, {range(SLOT_COUNT): index}, mine=index)
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._stopping = True
        self._thread.join()

    def _serve(self, count: int) -> None:
        engines = [
            Engine(config=self._settings, cluster=True, node_id=f"{index:040x}", run_id=f"{index:040x}")
            for index in range(count)
        ]
        while not self._stopping:
            readable, _, _ = select.select([engine.fileno() for engine in engines], [], [], CALL_DELAY_S)
            for engine in engines:
                if engine.fileno() in readable:
                    engine.turn(budget_us=1_000)
            self._run_calls(engines)
        for engine in engines:
            engine.close()

    def _run_calls(self, engines: list[Engine]) -> None:
        while True:
            try:
                function, done = self._calls.get_nowait()
            except Empty:
                return
            try:
                done.set_result(function(engines))
            except BaseException as exc:
                done.set_exception(exc)
