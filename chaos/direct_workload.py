"""The workload of acknowledged mode: a reader and a writer pinned to every port of the cluster."""

import itertools
import random
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from functools import partial

from pycluster.chaos.access import Access
from pycluster.chaos.direct_clients import DirectClient, Keys, Recorder
from pycluster.chaos.history import Transaction
from pycluster.chaos.scenarios import keys_in_slot_ranges
from pycluster.chaos.topology import Endpoint, PortKind, Topology
from pycluster.chaos.workload import OPERATION_TIMEOUT_S
from pycluster.cluster.map.cluster_map import ShardRecord
from pycluster.runtime.threads import in_background

GROUPS_PER_SHARD = 2
KEY_NAMES = ("a", "b", "c")
OPERATION_INTERVAL_S = 0.015
IDLE_PAUSE_S = 0.1
"""Pause used when a client's port rejected all of its recent requests, as a replica does."""
EXPLORE_PROBABILITY = 0.2
"""Probability that a client picks any key group, rather than one that its port is known to serve."""
PROXY_TIMEOUT_S = 10.0
"""Longer than a proxy port's default timeout, so that the errors that follow it are checked too."""
LOGIN_ERRORS = ("CLIENT_ERROR", "NOAUTH")
OPERATIONS_MAX = 1_000_000
"""The clients stop once the history reaches this length."""


class DirectWorkload:
    """Runs register operations, compare-and-set, MULTI and scripts on a few groups of same-slot keys.

    Readers have their own connections, so they continue while a write waits for its replicas.

    Args:
        topology: The cluster's endpoints and cluster map.
        seed: Determines the operations, but not their timing.
        warn: Called with a message for each port that cannot be checked.
        access: The user of the clients. By default, they use the cluster's secret where a port accepts it.
    """

    def __init__(
        self, topology: Topology, seed: int, warn: Callable[[str], None], access: Access | None = None
    ) -> None:
        self._access = access
        self._topology = topology
        self._seed = seed
        self._recorder = Recorder()
        # Keys of an earlier run must not be reused: the checker assumes that no key exists initially.
        self._run_id = uuid.uuid4().hex[:8]
        self._group_numbers = itertools.count()
        self.gate = threading.Event()
        """Set while background clients may send requests."""
        self.gate.set()
        self.endpoints = [each for each in topology.endpoints() if self._is_usable(each, warn)]

    @property
    def history(self) -> list[Transaction]:
        """All operations so far, including those of clients from :meth:`new_client`."""
        return self._recorder.history

    def new_client(self, endpoint: Endpoint, timeout_s: float = OPERATION_TIMEOUT_S) -> DirectClient:
        """Create a client that records into this history."""
        return DirectClient.for_endpoint(endpoint, self._recorder, timeout_s, self._access)

    def new_key_group(self, shard: ShardRecord, tag_index: int = 0) -> Keys:
        """Return unused keys in one slot of ``shard``. Groups with the same ``tag_index`` share that slot."""
        ranges = [(each.start, each.end) for each in shard.slots]
        tag = (
            next(itertools.islice(keys_in_slot_ranges(ranges, "tag"), tag_index, None)) if ranges else "plain"
        )
        prefix = f"chaos:{{{tag}}}:{self._run_id}:{next(self._group_numbers)}"
        return [f"{prefix}:{name}" for name in KEY_NAMES]

    def running(self) -> AbstractContextManager[None]:
        """Run the background clients. Raises UnexpectedBehaviorError afterwards for a malformed reply."""
        groups = self._groups_by_keyspace()
        roles = itertools.product(self.endpoints, (False, True))
        return in_background(
            *(
                partial(self._run, each, groups[each.plain_port, each.database], is_writer, number)
                for number, (each, is_writer) in enumerate(roles)
            )
        )

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Keep background clients from sending further requests."""
        self.gate.clear()
        try:
            yield
        finally:
            self.gate.set()

    def _is_usable(self, endpoint: Endpoint, warn: Callable[[str], None]) -> bool:
        """Return False for a port that needs a user's password, since the cluster stores only hashes."""
        if endpoint.kind not in (PortKind.MEMCACHED, PortKind.PROXY):
            return True
        with closing(self.new_client(endpoint)) as client:
            if client.get([f"chaos:{self._run_id}"]) or not client.last_error.startswith(LOGIN_ERRORS):
                return True
        warn(f"{endpoint} is not checked: {client.last_error}")
        return False

    def _groups_by_keyspace(self) -> dict[tuple[int, int], list[Keys]]:
        shards = [each for each in self._topology.cluster_map.shards if each.slots or each.plain_port]
        return {
            (plain_port, database): [
                self.new_key_group(shard, index)
                for shard in shards
                if shard.plain_port == plain_port
                for index in range(GROUPS_PER_SHARD)
            ]
            for plain_port, database in dict.fromkeys((e.plain_port, e.database) for e in self.endpoints)
        }

    def _run(
        self, endpoint: Endpoint, groups: list[Keys], is_writer: bool, number: int, stopped: threading.Event
    ) -> None:
        rng = random.Random(f"{self._seed}:{number}")
        served: set[int] = set()
        timeout_s = PROXY_TIMEOUT_S if endpoint.kind is PortKind.PROXY else OPERATION_TIMEOUT_S
        with closing(self.new_client(endpoint, timeout_s)) as client:
            operate = client.random_write if is_writer else client.random_read
            while groups and not stopped.is_set() and len(self.history) < OPERATIONS_MAX:
                self.gate.wait()
                explores = not served or rng.random() < EXPLORE_PROBABILITY
                index = rng.randrange(len(groups)) if explores else rng.choice(sorted(served))
                if operate(rng.sample(groups[index], len(KEY_NAMES)), rng):
                    served.add(index)
                else:
                    served.discard(index)
                time.sleep(OPERATION_INTERVAL_S if served else IDLE_PAUSE_S)
