"""Locks, rate limiters and counters."""

from abc import abstractmethod
from contextlib import suppress
from typing import ClassVar

from pycluster.chaos.matrix.invariants import CounterBounds, ExclusiveGrants
from pycluster.chaos.matrix.ports import SHARDED_PORTS
from pycluster.chaos.matrix.workloads.base import Circumstances, Crash, NoProgressError, Workload
from pycluster.client import LockUnavailableError
from pycluster.client.patterns import Lock, LockTimeoutError, SlidingWindow, TokenBucket

FOREVER_S = 86_400
COUNTERS = 4


class _Exclusive(Workload):
    """Acquires a new lock or rate limit in each step, and requests all of them again at the end.

    The names are not protected from eviction, and are left idle so that an eviction policy would pick them.
    """

    what: ClassVar[str]

    def prepare(self) -> None:
        self._client, self._grants = self.connect(), ExclusiveGrants(self.what)

    def step(self) -> None:
        name = self.unique()
        self._grants.record(name, is_granted=self._request(name))
        if name not in self._grants.granted:
            raise NoProgressError(f"a new {self.what} was refused")
        for first in self._grants.granted[:1]:
            self._grants.record(first, is_granted=self._request(first))

    def verify(self, circumstances: Circumstances) -> None:
        for name in self._grants.granted:
            self._grants.record(name, is_granted=self._request(name))

    @abstractmethod
    def _request(self, number: str) -> bool:
        """Return whether the grant with this number was given."""


class Locks(_Exclusive):
    """Both kinds of lock, held throughout the event."""

    what = "lock"

    def handle_restore(self) -> None:
        self._grants.granted.clear()  # a restore skips locks if any port has keys

    def handle_crash(self, crash: Crash) -> None:
        if self.port in SHARDED_PORTS and self.deployment.profile.has_cache_budget:
            self._grants.granted.clear()  # a cache has no AOF, and the crash may have hit all of its copies

    def step(self) -> None:
        with suppress(LockUnavailableError):  # the delay outlasts the recovery
            super().step()

    def _request(self, number: str) -> bool:
        name = f"{self.name}:{number}"
        if int(number) % 2:
            return self._client.lock(name, timeout=FOREVER_S).acquire(blocking=False)
        try:
            Lock(self._client, name, ttl=FOREVER_S, wait=0).acquire()
        except LockTimeoutError:
            return False
        return True


class Limiters(_Exclusive):
    """Both kinds of rate limiter, with one request per day."""

    what = "daily permit"

    def _request(self, number: str) -> bool:
        if int(number) % 2:
            return SlidingWindow(self._client, self.name, limit=1, period=FOREVER_S).allow(number).allowed
        return TokenBucket(self._client, self.name, size=1, rate=1 / FOREVER_S).allow(number).allowed


class Counters(Workload):
    """``INCR``, alone and in transactions, which the client or the proxy retries with idempotency tokens."""

    pause_s = 0.1

    def prepare(self) -> None:
        self._client = self.connect()
        self._counters = {f"{self.prefix}{number}": CounterBounds() for number in range(COUNTERS)}

    def step(self) -> None:
        key, counter = self.rng.choice([*self._counters.items()])
        with counter.incrementing():
            if self.rng.random() < 0.5:
                value = self._client.incr(key)
            else:
                with self._client.pipeline(transaction=True) as transaction:
                    transaction.incr(key)
                    (value,) = transaction.execute()
        counter.check(value)

    def verify(self, circumstances: Circumstances) -> None:
        for key, counter in self._counters.items():
            counter.check(int(self._client.get(key) or 0))
