"""A deterministic simulation of processes that share a cache, with random scheduling and cancellation.

The cluster is a dict with expiry times that implements the few commands that the patterns send. Executing a
command and delivering its reply are separate steps, so other tasks can run in between.
"""

import contextlib
import random
from collections.abc import Callable, Generator, Sequence
from contextvars import Context
from typing import Any

import attrs

from pycluster.client import Address
from pycluster.client.errors import ConnectionLostError, ResponseError
from pycluster.client.options import ClientOptions
from pycluster.client.patterns.cache.loading.batch_load import BatchLoad
from pycluster.client.patterns.cache.loading.lookup import CacheRequest
from pycluster.client.patterns.cache.loading.read_through import ReadThrough
from pycluster.client.patterns.cache.policy import Policy
from pycluster.client.patterns.cache.store import Store
from pycluster.client.patterns.cache.tags import Tags
from pycluster.client.patterns.cache.unwritten import REPLACE_SCRIPT
from pycluster.client.patterns.steps.steps import (
    CallLoader,
    Renewal,
    RunInBackground,
    Send,
    SendAll,
    Sleep,
    WaitForEvent,
)
from pycluster.client.patterns.values.compare_and_set import CompareAndSet
from pycluster.client.patterns.values.envelope import Entry, parse_envelope
from pycluster.client.patterns.values.serializers import JSON, Codec
from pycluster.client.patterns.values.values import ValueCodec
from pycluster.client.patterns.writing.write_through_steps import write_through
from pycluster.client.routing.circuit_breaker import CircuitBreaker
from pycluster.client.routing.router import Router

PENDING = object()
KEYS = ("key", "other", "third")
SERVERS = ("valkey", "pycluster", "busy")
"""How the server handles GETORLOCK: as an unknown command, by always granting, or by sometimes granting."""


class Cancelled(BaseException):
    """Raised inside a cancelled task."""


class LoaderError(Exception):
    """Raised by a failing loader, with the database version at which it started."""


class FakeKeyspace:
    """The simulated keyspace."""

    def __init__(self, now_ms: Callable[[], int], grants: Callable[[], bool] | None) -> None:
        self._now_ms, self._grants = now_ms, grants
        self.commands: list[str] = []
        self.data: dict[str, tuple[Any, int]] = {}

    def get(self, key: str) -> Any:
        value, end_ms = self.data.get(key, (None, 0))
        return value if end_ms > self._now_ms() else None

    def execute(self, args: tuple[Any, ...]) -> Any:
        """Execute a command and return its reply, or `PENDING` if it blocks."""
        if args[:2] == ("EVALSHA", REPLACE_SCRIPT.digest):  # the simulation has no unwritten values
            return self.execute(("SET", args[3], args[4], "PX", args[5], "GET")) or b""
        name, key, *rest = args
        current = self.get(key)
        self.commands.append(name)
        match name:
            case "GETORLOCK":
                if self._grants is None:
                    return ResponseError("ERR unknown command 'GETORLOCK'")
                if current is not None or not self._grants():
                    return current
                self.data[key] = rest[0], self._now_ms() + int(rest[1])
                return 1
            case "GET":
                return current
            case "MGET":
                return [current, *map(self.get, rest)]
            case "XADD":
                return b"0-1"
            case "SET":
                value = rest[0] if isinstance(rest[0], bytes) else str(rest[0]).encode()
                if "GET" in rest:
                    self.data[key] = value, self._now_ms() + rest[2]
                    return current
                if ("NX" in rest and current is not None) or ("IFEQ" in rest and current != rest[2]):
                    return None
                if "KEEPTTL" in rest:
                    end_ms = self.data[key][1]
                elif "PXAT" in rest:
                    end_ms = 2**60
                else:
                    end_ms = self._now_ms() + rest[rest.index("PX") + 1]
                self.data[key] = value, end_ms
                return b"OK"
            case "PEXPIREAT" | "EXISTS":
                return int(current is not None)
            case "PEXPIRE":
                if current is None:
                    return 0
                self.data[key] = current, self._now_ms() + rest[0]
                return 1
            case "GETRANGE":
                return (current or b"")[rest[0] : rest[1] + 1 or None]
            case "PTTL":
                return -2 if current is None else self.data[key][1] - self._now_ms()
            case "RPUSH":
                self.data[key] = rest[0], 2**60
                return 1
            case "BLMOVE":
                return current if current is not None else PENDING
            case "LINDEX":
                return current
            case "UNLINK" | "DELIFEQ":
                if current is None or (name == "DELIFEQ" and current != rest[0]):
                    return 0
                del self.data[key]
                return 1
        raise AssertionError(f"the simulation does not implement the command {args}")


class Event:
    """A one-shot event."""

    def __init__(self) -> None:
        self.is_set = False

    def set(self) -> None:
        self.is_set = True


@attrs.define(eq=False)
class Task:
    """A running step generator and its scheduling state."""

    steps: Generator[Any, Any, Any]
    min_version: int
    step: Any = None
    since_ms: int = 0
    executed: Any = PENDING
    cancelled: bool = False
    has_renewed: bool = False
    loading: int | None = None
    saving: int | None = None
    many: BatchLoad | None = None
    context: Context = attrs.field(factory=Context)


def _send(step: Send | SendAll) -> Generator[Any, Any]:
    with contextlib.suppress(ResponseError):  # the sender has stopped waiting for the reply
        yield step


@attrs.define(eq=False, slots=False)
class Simulation:
    """Simulated processes and a versioned database, with invariants that are checked as the tasks run.

    Attributes:
        processes: the number of processes that share the cache.
        rng: the source of all random decisions.
        cancel_probability: the probability that a scheduled task is cancelled instead of advanced.
        server: one of `SERVERS`.
        loads_end_ms: no loader returns before this time.
        failure_probability: the probability that a loader raises `LoaderError`.
        outage_probability: the probability that a reader's command fails, before or after its execution.
        untagged_probability: the probability that a call omits the tag. Such a call may miss invalidations.
    """

    rng: random.Random
    processes: int = 3
    cancel_probability: float = 0.0
    policy: Policy = attrs.field(factory=lambda: Policy.of(10, stale=10, load_timeout=1_000))
    tagged: bool = False
    server: str = "pycluster"
    loads_end_ms: int = 0
    failure_probability: float = 0.0
    outage_probability: float = 0.0
    untagged_probability: float = 0.0
    now_ms: int = 1_000_000
    version: int = 0
    min_version: int = 0
    loads: int = 0
    loading: int = 0
    max_concurrent_loads: int = 0
    tasks: list[Task] = attrs.field(factory=list)
    results: list[Any] = attrs.field(factory=list)

    def __attrs_post_init__(self) -> None:
        grants = {"valkey": None, "pycluster": lambda: True, "busy": lambda: self.rng.random() < 0.5}
        self.keys = FakeKeyspace(lambda: self.now_ms, grants[self.server])
        values = ValueCodec(Codec(JSON))
        self.readers = [
            ReadThrough(
                values,
                CircuitBreaker(Router((), ClientOptions(), self.rng), lambda: self.now_ms),
                Event,
                now_ms=lambda: self.now_ms,
                monotonic_ms=lambda: self.now_ms,
                random_share=self.rng.random,
            )
            for _ in range(self.processes)
        ]
        self.stores = [Store("", values, reader.flights) for reader in self.readers]
        self.tags = Tags("", ("tag",) if self.tagged else ())

    def call(self, process: int | None = None) -> Task:
        """Start a task that reads the value through the cache."""
        omits_tag = (
            self.tagged and self.untagged_probability and self.rng.random() < self.untagged_probability
        )
        request = CacheRequest("key", Tags("", ()) if omits_tag else self.tags, self.policy)
        return self._start_task(
            Task(self._reader(process).fetch(request), 0 if omits_tag else self.min_version)
        )

    def _reader(self, process: int | None) -> ReadThrough:
        return self.rng.choice(self.readers) if process is None else self.readers[process]

    def call_many(self, process: int | None = None, names: Sequence[str] = ()) -> Task:
        """Start a task that reads several keys. Each value is the database version at which it was loaded."""
        wanted = {key: CacheRequest(key, self.tags, self.policy) for key in KEYS}
        names = list(names) or self.rng.sample(KEYS, self.rng.randrange(1, len(KEYS) + 1))
        many = BatchLoad(self._reader(process), {name: wanted[name] for name in names})

        def oldest() -> Generator[Any, Any, int]:
            found = yield from many.fetch()
            assert list(found) == names
            version: int = min(found.values())
            return version

        return self._start_task(Task(oldest(), self.min_version, many=many))

    def change(self) -> None:
        """Update the database, then invalidate the cache. Calls that start afterwards must see the update."""
        self.version += 1
        store, version = self.rng.choice(self.stores), self.version

        def invalidate() -> Generator[Any, Any]:
            yield from store.invalidate(["tag"]) if self.tagged else store.delete(KEYS)
            self.min_version = max(self.min_version, version)

        self._start_task(Task(invalidate(), -1))

    def evict(self) -> None:
        """Remove a random key: a value, a load lock, a tag or a wakeup message."""
        if self.keys.data:
            del self.keys.data[self.rng.choice(list(self.keys.data))]

    def save(self, value: int) -> None:
        """Start a task that writes a value through the cache."""
        store = self.rng.choice(self.stores)
        steps = write_through(
            store,
            CompareAndSet(),
            "key",
            value,
            self.tags.names,
            lambda *_: None,
            ttl_ms=10_000,
            timeout_ms=1_000,
        )
        self._start_task(Task(steps, -1, saving=value))

    def cached(self) -> Any:
        """Return the value that a reader would find in the cache, or None on a miss."""
        raw = self.keys.get("key")
        found = None if raw is None else parse_envelope(raw)
        versions = [self.keys.get(key) for key in self.tags.keys]
        if not isinstance(found, Entry) or found.tags != self.tags.encode_versions(versions):
            return None
        return self.stores[0].values.decode(found)

    def _start_task(self, task: Task) -> Task:
        self.tasks.append(task)
        self._resume(task, lambda: next(task.steps))
        return task

    def _resume(self, task: Task, advance: Callable[[], Any]) -> None:
        task.executed, task.since_ms = PENDING, self.now_ms
        result: Any = None
        try:
            task.step = task.context.run(advance)
            return
        except StopIteration as stop:
            result = stop.value
        except LoaderError as error:
            (result,) = error.args
        except Cancelled:
            task.min_version = -1
        self.tasks.remove(task)
        if task.min_version >= 0:
            assert result >= task.min_version, (
                "stale read: the result predates an invalidation that completed before the call"
            )
            self.results.append(result)

    def run_random_step(self) -> None:
        """Advance or cancel one randomly chosen task."""
        self.now_ms += self.rng.choice((0, 0, 1, 5))
        task = self.rng.choice(self.tasks)
        if self._may_be_cancelled(task) and self.rng.random() < self.cancel_probability:
            self.cancel(task)
        else:
            self.advance(task)

    def advance(self, task: Task) -> None:
        """Execute the task's current step, or deliver its result if it has already been executed."""
        reply = task.executed
        if reply is PENDING:
            task.executed = self._execute(task)
        elif isinstance(reply, Exception):
            self._resume(task, lambda: task.steps.throw(reply))
        else:
            self._resume(task, lambda: task.steps.send(reply))

    def cancel(self, task: Task) -> None:
        """Cancel the task, whether or not its current step has been executed."""
        task.cancelled = True
        self._end_load(task)
        self._resume(task, lambda: task.steps.throw(Cancelled()))

    def _may_be_cancelled(self, task: Task) -> bool:
        """A task is cancelled at most once, and never during cleanup."""
        closing = isinstance(task.step, SendAll) and task.step.cleanup
        return not (task.cancelled or closing) and (task.min_version >= 0 or task.saving is not None)

    def _execute(self, task: Task) -> Any:
        step, waited_ms = task.step, self.now_ms - task.since_ms
        may_fail = self.outage_probability and task.min_version >= 0 and isinstance(step, (Send, SendAll))
        if may_fail and self.rng.random() < self.outage_probability:
            if self.rng.random() < 0.5:  # the commands are delayed, rather than lost
                self._start_task(Task(_send(step), -1))
            return ConnectionLostError(Address("127.0.0.1", 1), "simulated")
        match step:
            case Send():
                reply = self.keys.execute(step.request.args)
                return None if reply is PENDING and waited_ms > step.request.block_ms else reply
            case SendAll():
                return [self.keys.execute(request.args) for request in step.requests]
            case CallLoader():
                if task.loading is None:
                    task.loading = self.version
                    self.loads += 1
                    self.loading += 1
                    self.max_concurrent_loads = max(self.max_concurrent_loads, self.loading)
                    return PENDING
                if self._start_renewal_if_due(task, step.renewal) or self.now_ms < self.loads_end_ms:
                    return PENDING
                value = task.loading
                if task.saving is not None:
                    self.version = task.saving
                self._end_load(task)
                if self.failure_probability and self.rng.random() < self.failure_probability:
                    return LoaderError(value)
                return value if task.many is None else dict.fromkeys(task.many.missing, value)
            case WaitForEvent():
                return True if step.event.is_set else (False if waited_ms > step.timeout_ms else PENDING)
            case Sleep():
                return None if waited_ms >= step.duration_ms else PENDING
            case RunInBackground():
                if self.rng.random() < 0.5:
                    return False
                self._start_task(Task(step.steps(), -1, many=task.many))
                return True
        raise AssertionError(f"the simulation does not implement the step {step}")

    def _start_renewal_if_due(self, task: Task, renewal: Renewal | None) -> bool:
        """Start a lock renewal if one is due, and return whether it was."""
        if renewal is None:
            return False
        due_ms = renewal.interval_ms if task.has_renewed else renewal.first_ms or renewal.interval_ms
        if self.now_ms - task.since_ms <= due_ms:
            return False
        task.since_ms, task.has_renewed = self.now_ms, True
        self._start_task(Task(renewal.steps(), -1))
        return True

    def _end_load(self, task: Task) -> None:
        if task.loading is not None:
            task.loading = None
            self.loading -= 1

    def finish(self) -> None:
        """Start one more call, run all tasks to completion, and check that no flight or grant has leaked."""
        self.cancel_probability = 0
        self.call()
        for _ in range(200_000):
            if not self.tasks:
                break
            self.run_random_step()
        assert not self.tasks, [task.step for task in self.tasks]
        assert all(not len(reader.flights) and not len(reader.grants) for reader in self.readers)
