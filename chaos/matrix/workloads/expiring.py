"""Keys of every type whose TTLs pass or are renewed during the event."""

from pycluster.chaos.matrix.workloads.base import Circumstances, Workload
from pycluster.chaos.replicas.expiring_writes import ExpiringWrites


class ExpiringKeys(Workload):
    """Provides data for the runner's comparison of the replicas, which also holds if writes are lost."""

    needs_admin = True  # SORT
    pause_s = 0.3

    def prepare(self) -> None:
        self._writes = ExpiringWrites(self.connect(), self.prefix, self.rng)
        self._writes.create_indexes()

    def step(self) -> None:
        self._writes.write_batch()

    def verify(self, circumstances: Circumstances) -> None:
        self.step()
