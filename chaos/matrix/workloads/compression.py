"""A cache that fits into memory only while its values are compressed."""

import hashlib
import random
from collections.abc import Sequence

from pycluster.chaos.hosts import SHARDS
from pycluster.chaos.matrix.deployments import COMPRESSED_MAXMEMORY_BYTES
from pycluster.chaos.matrix.invariants import Register, ViolationError
from pycluster.chaos.matrix.ports import KEYSPACES, Port
from pycluster.chaos.matrix.workloads.base import Circumstances, Workload

TEXT_BYTES = 1_800
DIGEST_BYTES = 200
RECORDS_PER_SHARD = int(1.25 * COMPRESSED_MAXMEMORY_BYTES / (TEXT_BYTES + DIGEST_BYTES))
TEXT_COUNT = 8
BATCH = 100
COMPRESSED_EVENTS = (
    *("crash-primary", "crash-replica", "crash-primary+replica", "crash-host", "partition-primary"),
    *("restart-primary", "restart-rolling", "restart-host", "migration"),
    *("backup", "backup-from-node", "backup-from-plain", "backup-from-redis"),
    *("add-host", "drain-host", "lose-host", "crash-zone"),
)
"""The events that make a node load, receive or take over data. Each has a variant for this workload."""


class CompressedCache(Workload):
    """Records whose total size exceeds ``maxmemory``. None may be evicted or changed.

    A record is a version, a digest of its key and one of a few random texts. It shrinks only with a
    dictionary, to about an eighth, so one node can hold the records of both shards during a migration.
    """

    # A keyspace has capacity for one instance. The Redis port rejects writes when full, and the others evict.
    ports = frozenset(KEYSPACES)
    events = frozenset(f"compressed-{name}" for name in COMPRESSED_EVENTS)
    pause_s = 0.1

    def prepare(self) -> None:
        self._client = self.connect()
        self._texts = [random.Random(seed).randbytes(TEXT_BYTES // 2).hex() for seed in range(TEXT_COUNT)]
        count = RECORDS_PER_SHARD * (SHARDS if self.port is Port.NODE else 1)
        # The keys do not depend on the instance, so that a second attempt overwrites those of the first.
        self._keys = [f"record:{number}" for number in range(count)]
        self._versions = {key: Register(f"the version of {key}", last="0") for key in self._keys}
        for batch in self._batches():
            self._client.mset({key: self._record(key, "0") for key in batch})

    def step(self) -> None:
        key, version = self.rng.choice(self._keys), self.unique()
        with self._versions[key].writing(version):
            if not self._client.set(key, self._record(key, version), xx=True):
                raise ViolationError(f"{key} is missing")
        self._check([key, *self.rng.sample(self._keys, 20)])

    def verify(self, circumstances: Circumstances) -> None:
        for batch in self._batches():
            self._check(batch)

    def _check(self, keys: Sequence[str]) -> None:
        for key, record in zip(keys, self._client.mget(keys), strict=True):
            if record is None:
                raise ViolationError(f"{key} is missing")
            version = record.partition(" ")[0]
            if record != self._record(key, version):
                raise ViolationError(f"{key} has a value that was never written")
            self._versions[key].check(version)

    def _record(self, key: str, version: str) -> str:
        digest = hashlib.shake_128(key.encode()).hexdigest(DIGEST_BYTES // 2)
        return f"{version} {digest} {self._texts[int(key.partition(':')[2]) % TEXT_COUNT]}"

    def _batches(self) -> list[list[str]]:
        return [self._keys[start : start + BATCH] for start in range(0, len(self._keys), BATCH)]
