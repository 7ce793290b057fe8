"""Items, counters and compare-and-swap in the memcached protocol."""

from contextlib import closing

from pycluster.chaos.connections import MemcachedConnection
from pycluster.chaos.matrix.invariants import CounterBounds, Register, ViolationError
from pycluster.chaos.matrix.ports import MEMCACHED_PORTS
from pycluster.chaos.matrix.workloads.base import Circumstances, NoProgressError, Workload
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.monitoring.connections.probe import Target

ITEMS = 6
TIMEOUT_S = 10.0


class Memcached(Workload):
    """Checks that items and a counter keep their values, and that an outdated CAS token stays invalid."""

    ports = MEMCACHED_PORTS
    pause_s = 0.1

    def prepare(self) -> None:
        _directory, config = open_cluster(self.deployment.directories[0].path)
        target = Target.for_node(config, *self.deployment.address(self.port))
        connection = MemcachedConnection(target, TIMEOUT_S, self.deployment.application)
        self._connection = self.resources.enter_context(closing(connection))
        self._items = {f"{self.prefix}{number}": Register(f"item {number}") for number in range(ITEMS)}
        self._counter, self._counter_key, self._cas_key = (
            CounterBounds(),
            f"{self.prefix}n",
            f"{self.prefix}cas",
        )
        self._set(self._counter_key, "0")
        self._set(self._cas_key, "old")
        self._outdated_token = self._execute(f"gets {self._cas_key}")[0].split()[-1]
        self._set(self._cas_key, "new")

    def step(self) -> None:
        key, value = self.rng.choice([*self._items]), self.unique()
        with self._items[key].writing(value):
            self._set(key, value)
        with self._counter.incrementing():
            (count,) = self._execute(f"incr {self._counter_key} 1")
        if not count.isdigit():
            raise ViolationError(f"incr returned {count}")
        self._counter.check(int(count))
        self._check_items()

    def verify(self, circumstances: Circumstances) -> None:
        self._check_items()
        if (reply := self._execute(f"cas {self._cas_key} 0 0 1 {self._outdated_token}", "x")) != ["EXISTS"]:
            raise ViolationError(f"cas with an outdated token returned {reply[0]}")

    def _check_items(self) -> None:
        lines = self._execute(f"get {' '.join(self._items)}")
        values = {header.split()[1]: value for header, value in zip(lines[:-1:2], lines[1::2], strict=True)}
        for key, item in self._items.items():
            item.check(values.get(key))

    def _set(self, key: str, value: str) -> None:
        if (reply := self._execute(f"set {key} 0 0 {len(value)}", value)) != ["STORED"]:
            raise ViolationError(f"set returned {reply[0]}")

    def _execute(self, *lines: str) -> list[str]:
        reply = self._connection.execute(*lines)
        if "ERROR" in reply[-1]:
            raise NoProgressError(reply[-1])
        return reply
