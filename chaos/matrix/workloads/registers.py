"""Concurrent reads and writes of the same keys through every host, which must be linearizable."""

from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial

from pycluster.chaos.counterexample import format_counterexample, shrink
from pycluster.chaos.direct_clients import CONFLICT, DirectClient, Recorder
from pycluster.chaos.direct_workload import KEY_NAMES, PROXY_TIMEOUT_S
from pycluster.chaos.history import Transaction
from pycluster.chaos.linearizability import Result, check
from pycluster.chaos.matrix.invariants import ViolationError
from pycluster.chaos.matrix.ports import ALL_PORTS, Port
from pycluster.chaos.matrix.workloads.base import Circumstances, NoProgressError, Workload
from pycluster.chaos.verdict import GROUP_TIMEOUT_S


class Registers(Workload):
    """A reader and a writer at each address of a port. They neither retry nor follow redirects."""

    # The plain port's addresses include the relays.
    ports = ALL_PORTS - {Port.UNIX, Port.RELAY}
    events = frozenset(
        {
            *("latency-*", "packet-loss-*", "blackout-*", "cut-link", "reboot-*", "power-cut-*"),
            *("acknowledged-*", "throttled-*", "slow-*", "stalled-*"),
        }
    )
    pause_s = 0.2

    def prepare(self) -> None:
        self._recorder = Recorder()
        self._keys = [f"{self.prefix}{{{self.name}}}:{name}" for name in KEY_NAMES]
        self._readers, self._writers = self._connect_all(), self._connect_all()

    def loops(self) -> Sequence[Callable[[], None]]:
        return [
            *(partial(self._operate, each, each.random_read) for each in self._readers),
            *(partial(self._operate, each, each.random_write) for each in self._writers),
        ]

    def step(self) -> None:
        for key in self._keys:
            if not any(reader.get([key]) for reader in self._readers):
                raise NoProgressError(f"no address serves {key}: {self._readers[0].last_error}")

    def verify(self, circumstances: Circumstances) -> None:
        self.step()
        history = self._recorder.history
        result = check(history, timeout_s=GROUP_TIMEOUT_S)
        if result is Result.NOT_LINEARIZABLE:
            operations = format_counterexample(shrink(history), origin=history[0].begin)
            raise ViolationError(f"not linearizable: {operations}")
        if result is Result.UNKNOWN:
            raise NoProgressError("the linearizability check reached its time or memory limit")

    def _connect_all(self) -> list[DirectClient]:
        clients = (
            DirectClient.for_endpoint(each, self._recorder, PROXY_TIMEOUT_S, self.deployment.application)
            for each in self.deployment.endpoints(self.port)
        )
        return [self.resources.enter_context(closing(each)) for each in clients]

    def _operate(self, client: DirectClient, operation: Callable[..., Transaction | None]) -> None:
        client.last_error = ""
        operation(self.rng.sample(self._keys, len(self._keys)), self.rng)
        # A node that is not the primary redirects, which aborts a transaction.
        redirects = ("MOVED", "EXECABORT") if self.port is Port.NODE else ()
        if client.last_error and not client.last_error.startswith((CONFLICT, *redirects)):
            raise NoProgressError(f"{client.endpoint}: {client.last_error}")
