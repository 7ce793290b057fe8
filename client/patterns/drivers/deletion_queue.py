"""Queues the deletions that failed without an error for their caller, until their shard responds.

A background thread per cluster replays them (``deletion_replay.py``). Until then, the drivers replay a key's
deletion before any other command for that key (:func:`replay_first`). This process therefore never reads a
value that it has deleted, and no replay deletes a value that it writes later.
"""

import _thread
import atexit
import logging
import time
from collections.abc import Callable, Collection, Iterable
from typing import Any, Final

import attrs

from pycluster.client.address import Address
from pycluster.client.connections.gevent_support import GreenThread, has_green_threads
from pycluster.client.errors import AuthenticationError, ClosedError, ClusterError, DeadlineExceededError
from pycluster.client.forks import after_fork, check_fork
from pycluster.client.key_names import describe_key, describe_keys
from pycluster.client.patterns.drivers.dropped import record_dropped
from pycluster.client.patterns.steps.keys import canonical_key
from pycluster.client.patterns.steps.outages import AnyCluster
from pycluster.client.patterns.steps.steps import Send, SendAll, Sleep, Steps
from pycluster.client.protocol.resp import Argument, encode
from pycluster.client.routing.circuit_breaker import RetryBudget
from pycluster.client.routing.outages import assess_failure
from pycluster.client.slots import key_slot
from pycluster.runtime import clock

log = logging.getLogger(__name__)

DELETIONS_MAX: Final = 10_000
"""The most keys that a process queues for failed deletions and invalidations."""
WRITES_MAX: Final = 10_000
"""The most keys that it queues for failed writes. An outage causes a write for each read."""
EXIT_WAIT_MS: Final = 2_000
"""How long an exiting process waits for the replay."""
_POLL_INTERVAL_MS: Final = 5

type Delete = Callable[[dict[str, int]], Steps[Any]]
"""Deletes the values of keys, given with their ``called_us``, but no locks. It must be idempotent."""
type Replay = Callable[[AnyCluster, Callable[[bool], bool]], None]
"""The function of a background thread."""
type Target = tuple[object, ...]
"""Identifies the clients that use the same keyspace with the same permissions."""


@attrs.define(eq=False)
class QueuedDeletion:
    """The pending deletion of one key. A later failure for the key replaces the object.

    Attributes:
        delete: Performs the deletion.
        is_write: Whether it stands for a failed write.
        called_us: The monotonic time at which the latest failed call started.
    """

    delete: Delete
    is_write: bool
    called_us: int


QUEUED: Final[dict[tuple[Target, str], QueuedDeletion]] = {}
"""The pending deletions of this process. Hot paths test only whether it is empty."""


def target_of(client: AnyCluster) -> Target:
    """Return the part of the queue that belongs to a client."""
    return frozenset(client._seeds), client.options.database, client.options.username


def is_queued(client: AnyCluster, key: Argument) -> bool:
    """Return whether the deletion of a key is pending."""
    check_fork()
    return bool(QUEUED) and (target_of(client), canonical_key(key)) in QUEUED


def queued_by_shard(client: AnyCluster) -> dict[Address | None, list[str]]:
    """Return the keys of a client's pending deletions, grouped by their primary."""
    shards: dict[Address | None, list[str]] = {}
    target = target_of(client)
    for one, key in QUEUED.copy():
        if one == target:
            shards.setdefault(_primary_of(client, key), []).append(key)
    return shards


def _primary_of(client: AnyCluster, key: str) -> Address | None:
    return client._executor.router.slots.primary(key_slot(encode(key)))


class DeletionQueue:
    """Changes `QUEUED`, and starts the threads that replay it. Thread-safe."""

    def __init__(self) -> None:
        self._threads: dict[Target, GreenThread | None] = {}
        self.reset()

    def reset(self) -> None:
        """Empty the queue and stop its threads. A forked child leaves the replay to its parent."""
        threads, self._threads = self._threads, {}
        self._lock = _thread.RLock()  # its holder never waits
        self._replaying: set[tuple[Target, str]] = set()
        self._write_count, self._has_exit_handler = 0, False
        QUEUED.clear()
        for thread in filter(None, threads.values()):
            thread.kill()  # a greenlet survives a fork

    def add(self, client: AnyCluster, keys: Iterable[str], deletion: QueuedDeletion, replay: Replay) -> int:
        """Queue the deletion of keys, and return the number of keys that could not be queued."""
        target, names = target_of(client), [canonical_key(key) for key in keys]
        with self._lock:
            is_first = bool(names) and target not in self._threads
            if is_first and not self._start_thread(target, replay, client):
                return len(names)
            rejected = sum(not self._add((target, name), deletion) for name in names)
        if is_first:
            log.warning(
                "a deletion or write has failed; its key is deleted as soon as its shard accepts that"
            )
        return rejected

    def _add(self, name: tuple[Target, str], deletion: QueuedDeletion) -> bool:
        is_write, called_us = deletion.is_write, deletion.called_us
        if (earlier := QUEUED.get(name)) is not None:
            is_write, called_us = earlier.is_write, max(called_us, earlier.called_us)
        elif is_write:
            if self._write_count >= WRITES_MAX:
                return False
            self._write_count += 1
        elif len(QUEUED) - self._write_count >= DELETIONS_MAX:
            return False
        QUEUED[name] = QueuedDeletion(deletion.delete, is_write, called_us)
        return True

    def _start_thread(self, target: Target, replay: Replay, client: AnyCluster) -> bool:
        threads = self._threads

        def should_exit(is_idle: bool) -> bool:
            check_fork()
            with self._lock:
                if is_idle and not any(one == target for one, _ in QUEUED.copy()):
                    threads.pop(target, None)
                    return True
                return threads is not self._threads

        if has_green_threads():
            threads[target] = GreenThread(lambda: replay(client, should_exit))
        else:
            try:
                _thread.start_new_thread(replay, (client, should_exit))
            except RuntimeError:  # the process is exiting, or has reached its limit of threads
                return False
            threads[target] = None
        if not self._has_exit_handler:  # multiprocessing removes the handlers that a child inherits
            self._has_exit_handler = True
            atexit.unregister(_finish_at_exit)
            atexit.register(_finish_at_exit)
        return True

    def replay(self, target: Target, keys: Collection[str], wait_ms: int) -> Steps[dict[str, ClusterError]]:
        """Perform the pending deletions of keys, and return the errors of those that remain queued.

        Wait up to ``wait_ms`` for another caller's replay of a key, which could delete a newer value.
        """
        errors: dict[str, ClusterError] = {}
        until_ms = clock.monotonic_ms() + wait_ms
        while remaining := [key for key in keys if (target, key) in QUEUED and key not in errors]:
            claimed: dict[str, QueuedDeletion] = {}
            replaying = self._replaying
            try:
                self._claim(target, remaining, claimed)
                yield from self._delete(target, claimed, errors)
            finally:
                replaying.difference_update([(target, key) for key in claimed])
            if not (keys := [key for key in remaining if key not in claimed]):
                break
            if clock.monotonic_ms() >= until_ms:
                error = DeadlineExceededError("a queued deletion", None, maybe_executed=False, is_local=True)
                return errors | dict.fromkeys(keys, error)
            yield Sleep(_POLL_INTERVAL_MS)
        return errors

    def _claim(self, target: Target, keys: list[str], claimed: dict[str, QueuedDeletion]) -> None:
        """Add the keys that no other caller is replaying to ``claimed``."""
        with self._lock:
            for key in keys:
                if (queued := QUEUED.get((target, key))) is not None and (target, key) not in self._replaying:
                    claimed[key] = queued
                    self._replaying.add((target, key))

    def _delete(
        self, target: Target, claimed: dict[str, QueuedDeletion], errors: dict[str, ClusterError]
    ) -> Steps[None]:
        by_kind: dict[Delete, list[str]] = {}
        for key, queued in claimed.items():
            by_kind.setdefault(queued.delete, []).append(key)
        batches = list(by_kind.items())
        while batches:
            delete, keys = batches.pop()
            try:
                yield from delete({key: claimed[key].called_us for key in keys})
            except ClusterError as exc:
                if assess_failure(exc).falls_back or isinstance(exc, (AuthenticationError, ClosedError)):
                    errors |= dict.fromkeys(keys, exc)
                    continue
                if len(keys) > 1:  # find the keys that the server rejects, for example by an ACL
                    batches += ((delete, [key]) for key in keys)
                    continue
                record_dropped(1, f"the server has rejected the deletion of {describe_key(keys[0])}: {exc}")
            with self._lock:
                for key in keys:
                    if QUEUED.get((target, key)) is claimed[key]:
                        self._write_count -= QUEUED.pop((target, key)).is_write


DELETIONS: Final = DeletionQueue()
after_fork(DELETIONS.reset)


def replay_first[R](client: AnyCluster, steps: Steps[R]) -> Steps[R]:
    """Run ``steps``, and replay the pending deletion of each key before a command uses that key.

    If the replay fails, the command is not sent, and fails with the same error. A probe that ends an outage
    also replays the other deletions of its shard.
    """
    check_fork()
    return _intercept(steps, lambda step: _send_after_replay(client, step))


def _send_after_replay(client: AnyCluster, step: Send | SendAll) -> Steps[Any]:
    if not QUEUED or (type(step) is SendAll and step.cleanup):
        return (yield step)
    requests = [step.request] if isinstance(step, Send) else step.requests
    keys = ["" if request.key is None else canonical_key(request.key) for request in requests]
    wait_ms = client.options.timeout_ms if step.hurry is None else step.hurry.limit_ms

    def replay(names: Collection[str]) -> Steps[dict[str, ClusterError]]:
        return _with_budget(DELETIONS.replay(target_of(client), names, wait_ms), step.hurry)

    if isinstance(step, Send) and step.is_probe:
        reply = yield step
        yield from replay(queued_by_shard(client).get(_primary_of(client, keys[0]), ()))
        return reply
    if not (errors := (yield from replay({*keys}))):
        return (yield step)
    if isinstance(step, Send):
        raise errors[keys[0]]
    allowed = [request for request, key in zip(requests, keys, strict=True) if key not in errors]
    replies = iter((yield SendAll(allowed, hurry=step.hurry)))
    return [errors[key] if key in errors else next(replies) for key in keys]


def _with_budget[R](steps: Steps[R], budget: RetryBudget | None) -> Steps[R]:
    """Run ``steps`` with these fail-fast limits."""

    def send(step: Send | SendAll) -> Steps[Any]:
        step.hurry = budget
        return (yield step)

    return _intercept(steps, send)


def _intercept[R](steps: Steps[R], send: Callable[[Send | SendAll], Steps[Any]]) -> Steps[R]:
    """Run ``steps``, and let ``send`` execute those that send commands."""
    try:
        step = next(steps)
        while True:
            try:
                reply = (yield from send(step)) if isinstance(step, (Send, SendAll)) else (yield step)
            except GeneratorExit:
                steps.close()
                raise
            except BaseException as exc:
                step = steps.throw(exc)
            else:
                step = steps.send(reply)
    except StopIteration as stop:
        result: R = stop.value
        return result


def _finish_at_exit() -> None:
    """Give the replay a last chance, and log the keys that remain."""
    check_fork()
    until_ms = clock.monotonic_ms() + EXIT_WAIT_MS
    try:
        while QUEUED and clock.monotonic_ms() < until_ms:
            time.sleep(_POLL_INTERVAL_MS / 1_000)
    finally:
        if keys := [key for _, key in QUEUED.copy()]:
            log.warning(
                "exiting with %d queued deletions, so stale values may be served until they expire: %s",
                len(keys),
                describe_keys(keys),
            )
