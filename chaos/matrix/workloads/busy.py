"""An application with more callers than connections."""

import threading
from concurrent.futures import ThreadPoolExecutor, wait

from pycluster.chaos.matrix.invariants import ViolationError
from pycluster.chaos.matrix.ports import CLUSTER_PORTS
from pycluster.chaos.matrix.workloads.base import Circumstances, Workload
from pycluster.client import patterns
from pycluster.client.patterns import Cache, Lock

CALLERS = 8
TTL_S, LOCK_WAIT_S = 3_600, 5


class BusyApplication(Workload):
    """Threads that share one connection per node, and take turns holding a lock.

    The lock has one holder at a time, and a deletion either takes effect or is counted as dropped.
    """

    ports = CLUSTER_PORTS
    events = frozenset({"crash-primary", "suspend-primary", "migration", "latency-*", "blackout-*"})
    pause_s = 1.0

    def prepare(self) -> None:
        self._client = self.connect(pool_size_max=1)
        self._strict, self._lenient = (
            Cache(self._client, prefix=self.prefix, outage=mode) for mode in ("raise", "allow")
        )
        self._threads = self.resources.enter_context(ThreadPoolExecutor(CALLERS))

    def step(self) -> None:
        # A failed release leaves the lock held, so each step has its own.
        name, occupied = self.unique(), threading.Lock()
        calls = [self._threads.submit(self._call, name, number, occupied) for number in range(CALLERS)]
        wait(calls)
        errors = [error for call in calls if (error := call.exception()) is not None]
        if errors:
            raise next((each for each in errors if isinstance(each, ViolationError)), errors[0])

    def verify(self, circumstances: Circumstances) -> None:
        self.step()

    def _call(self, name: str, number: int, occupied: threading.Lock) -> None:
        key = f"{name}:{number}"
        self._strict.set(key, number, TTL_S)
        with Lock(self._client, self.prefix + name, ttl=TTL_S, wait=LOCK_WAIT_S):
            if not occupied.acquire(blocking=False):
                raise ViolationError(f"lock {name} has two holders")
            try:
                self._delete(key)
            finally:
                occupied.release()

    def _delete(self, key: str) -> None:
        count_drops = getattr(patterns, "dropped_invalidations", int)  # `--commit` can select an older client
        drops = count_drops()
        self._lenient.delete(key)
        if count_drops() == drops and self._strict.get(key) is not None:
            raise ViolationError(f"the deletion of {key} was dropped without being counted")
