"""Concurrent reads and writes of the same keys through every host, which must be linearizable."""

import random
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial

import attrs

from pycluster.chaos.connections import IndeterminateError, NotExecutedError
from pycluster.chaos.counterexample import format_counterexample, shrink
from pycluster.chaos.direct_clients import CONFLICT, DirectClient, Items, Keys, Recorder, RespClient
from pycluster.chaos.direct_workload import KEY_NAMES, PROXY_TIMEOUT_S
from pycluster.chaos.history import INDETERMINATE_END_TIME, Transaction
from pycluster.chaos.linearizability import Result, check
from pycluster.chaos.matrix.invariants import ViolationError
from pycluster.chaos.matrix.ports import ALL_PORTS, Port
from pycluster.chaos.matrix.workloads.base import Circumstances, NoProgressError, Workload
from pycluster.chaos.topology import PortKind
from pycluster.chaos.verdict import GROUP_TIMEOUT_S

PIPELINE_WRITES_COUNT = 4


class Registers(Workload):
    """A reader, a writer and a pipelining client at each address of a port. None retries or redirects."""

    # The plain port's addresses include the relays.
    ports = ALL_PORTS - {Port.UNIX, Port.RELAY}
    events = frozenset(
        {
            *("latency-*", "packet-loss-*", "blackout-*", "cut-link", "reboot-*", "power-cut-*"),
            *("acknowledged-*", "throttled-*", "slow-*", "stalled-*"),
            *("crash-primary", "restart-primary", "migration"),
        }
    )
    pause_s = 0.2

    def prepare(self) -> None:
        self._recorder = Recorder()
        self._keys = [f"{self.prefix}{{{self.name}}}:{name}" for name in KEY_NAMES]
        self._readers, self._writers = self._connect_all(), self._connect_all()
        pipeliners = (
            PipeliningClient(each, self._recorder, PROXY_TIMEOUT_S, self.deployment.application)
            for each in self.deployment.endpoints(self.port)
            if each.kind is not PortKind.MEMCACHED
        )
        self._pipeliners = [self.resources.enter_context(closing(each)) for each in pipeliners]

    def loops(self) -> Sequence[Callable[[], None]]:
        return [
            *(partial(self._operate, each, each.random_read) for each in self._readers),
            *(partial(self._operate, each, each.random_write) for each in self._writers),
            *(partial(self._operate, each, each.read_and_write) for each in self._pipeliners),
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

    def _operate(self, client: DirectClient, operation: Callable[..., object]) -> None:
        client.last_error = ""
        operation(self.rng.sample(self._keys, len(self._keys)), self.rng)
        # A node that is not the primary redirects, which aborts a transaction.
        redirects = ("MOVED", "EXECABORT") if self.port is Port.NODE else ()
        if client.last_error and not client.last_error.startswith((CONFLICT, *redirects)):
            raise NoProgressError(f"{client.endpoint}: {client.last_error}")


class PipeliningClient(RespClient):
    """Sends pipelines in which writes follow reads of the same keys.

    A pipeline's commands overlap in time, so the checker could reorder them. To prevent that, each completed
    command also advances a register of this client that exists only in the history.
    """

    _position: str | None = None

    def read_and_write(self, keys: Keys, rng: random.Random) -> None:
        """Send one pipeline, and record each of its commands."""
        commands: list[tuple[str, ...]] = []
        for key in rng.choices(keys, k=PIPELINE_WRITES_COUNT):
            commands += [
                rng.choice([("GET", key), ("MGET", *keys)]),
                ("SET", key, self._recorder.new_value()),
            ]
        begin = time.monotonic()
        try:
            replies = self._connection.execute(*commands)
        except (NotExecutedError, IndeterminateError) as exc:
            replies = [exc] * len(commands)
        end = time.monotonic()
        for command, reply in zip(commands, replies, strict=True):
            self._record(command, reply, begin, end)

    def _record(self, command: tuple[str, ...], reply: object, begin: float, end: float) -> None:
        name, *args = command
        writes: Items = ((args[0], args[1]),) if name == "SET" else ()
        attempt = Transaction(
            begin=begin, end=INDETERMINATE_END_TIME, writes=writes, command=name, endpoint=self._label
        )
        try:
            if isinstance(reply, NotExecutedError | IndeterminateError):
                raise reply
            self._raise_if_error(reply)
        except (NotExecutedError, IndeterminateError) as exc:
            self.last_error = str(exc)
            if writes and isinstance(exc, IndeterminateError):
                self._recorder.history.append(attempt)
            return
        if writes and reply != "OK":
            raise self._malformed_reply_error(reply)
        reads = () if writes else self._parse_items(args, reply if name == "MGET" else [reply])
        register, previous = f"position of {self._label}", self._position
        self._position = self._recorder.new_value()
        reads, writes = (*reads, (register, previous)), (*writes, (register, self._position))
        self._recorder.history.append(attrs.evolve(attempt, end=end, reads=reads, writes=writes))
