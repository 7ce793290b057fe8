"""Background clients that run on a separate machine while a test disrupts the hosts."""

import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Self

import redis
from hosts.machines import PORT, Host
from redis.backoff import NoBackoff
from redis.retry import Retry
from support.tiers import LOAD_PAUSE_S
from support.waiting import wait_until

from pycluster.chaos.namespaces import Machine
from pycluster.client import Cluster
from pycluster.client.options import Settings

Address = tuple[str, int]

SOCKET_TIMEOUT_S = 0.3
LONG_TIMEOUTS = Settings(timeout_s=60, connect_timeout_s=10, retries_max=1_000)
"""Generous timeouts for a loaded machine, for tests that do not measure latency."""


@contextmanager
def cluster_client(seed: Host, **options: Any) -> Iterator[Any]:
    """Yield an application's `Cluster`. The block runs on the client machine."""
    options = {**LONG_TIMEOUTS, **seed.cluster_options, **options}
    with seed.setup.client_machine.in_namespace(), Cluster(seed.machine.address, PORT, **options) as client:
        yield client


class BackgroundClient(ABC):
    """A client that runs on a machine for the duration of a `with` block."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._should_stop = False

    @contextmanager
    def running(self) -> Iterator[Self]:
        """Run the client in a thread until the block exits."""
        thread = threading.Thread(target=self._machine.run, args=(self._work,))
        thread.start()
        try:
            yield self
        finally:
            self._should_stop = True
            thread.join()

    @abstractmethod
    def _work(self) -> None:
        """Run the workload, and return soon after `_should_stop` becomes true."""


class Counter(BackgroundClient):
    """Increments a key and reads it back. Stops at the first error."""

    def __init__(self, seed: Host) -> None:
        super().__init__(seed.setup.client_machine)
        self._seed = seed
        self.errors: list[Exception] = []
        self.count = 0

    def _work(self) -> None:
        with cluster_client(self._seed) as client:
            while not self._should_stop and not self.errors:
                try:
                    client.set("count", self.count + 1)
                    assert int(client.get("count") or 0) == self.count + 1, "a write was lost"
                    self.count += 1
                except Exception as exc:
                    self.errors.append(exc)
                time.sleep(LOAD_PAUSE_S)


class Writer(BackgroundClient):
    """Writes increasing numbers to each key in turn, following redirects and failovers.

    Args:
        machine: The machine to run on.
        addresses: The seed nodes.
        keys: One key per shard.
        options: Extra arguments for `redis.Redis`.
    """

    def __init__(
        self, machine: Machine, addresses: Sequence[Address], keys: Sequence[str], **options: Any
    ) -> None:
        super().__init__(machine)
        self._options = options
        self._addresses = list(addresses)
        self._address_by_key = dict.fromkeys(keys, self._addresses[0])
        self._clients: dict[Address, Any] = {}
        self.acknowledged = dict.fromkeys(keys, 0)
        self._acknowledged_s = dict.fromkeys(keys, 0.0)

    def wait_for_all(self) -> None:
        """Wait until every shard has acknowledged a new write."""
        since_s = time.monotonic()
        wait_until(lambda: min(self._acknowledged_s.values()) > since_s, "writes to all shards")

    def _work(self) -> None:
        number = 0
        while not self._should_stop:
            number += 1
            for key in self._address_by_key:
                if self._set(key, number):
                    self.acknowledged[key], self._acknowledged_s[key] = number, time.monotonic()
            time.sleep(LOAD_PAUSE_S)

    def _set(self, key: str, number: int) -> bool:
        address = self._address_by_key[key]
        try:
            client = self._clients.get(address)
            if client is None:
                client = redis.Redis(
                    *address,
                    socket_timeout=SOCKET_TIMEOUT_S,
                    socket_connect_timeout=SOCKET_TIMEOUT_S,
                    retry=Retry(NoBackoff(), 0),
                    **self._options,
                )
                self._clients[address] = client
            client.set(key, number)
        except redis.ResponseError as exc:
            parts = str(exc).split()
            if parts[0] == "MOVED":
                host, _, port = parts[2].rpartition(":")
                self._address_by_key[key] = host, int(port)
                return False
        except redis.RedisError, OSError:
            pass
        else:
            return True
        # Try the next seed node, which may know the new primary.
        index = self._addresses.index(address) if address in self._addresses else -1
        self._address_by_key[key] = self._addresses[(index + 1) % len(self._addresses)]
        return False
