"""A deterministic simulation of processes that share a cache, with random scheduling and cancellation.

The cluster is a dict with expiry times that implements the few commands that the patterns send. Executing a
command and delivering its reply are separate steps, so other tasks can run in between.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Generator, Sequence
from contextvars import Context
from typing import Any

import attrs

from pycluster.client.errors import ResponseError
from pycluster.client.options import ClientOptions
from pycluster.client.patterns.cache.batch_load import BatchLoad
from pycluster.client.patterns.cache.lookup import CacheRequest
from pycluster.client.patterns.cache.policy import Policy
from pycluster.client.patterns.cache.read_through import ReadThrough
from pycluster.client.patterns.cache.store import Store
from pycluster.client.patterns.cache.tags import Tags
from pycluster.client.patterns.steps.compare_and_set import CompareAndSet
from pycluster.client.patterns.steps.steps import InBackground, Load, Renewal, Send, SendAll, Sleep, WaitFor
from pycluster.client.patterns.values.envelope import Entry, parse_envelope
from pycluster.client.patterns.values.serializers import JSON, Codec
from pycluster.client.patterns.values.values import ValueCodec
from pycluster.client.patterns.writing.write_through_steps import write_through
from pycluster.client.routing.circuit_breaker import CircuitBreaker
from pycluster.client.routing.router import Router

NOT_YET = object()
KEYS = ("key", "other", "third")
SERVERS = ("valkey", "pycluster", "busy")
"""How the server handles GETORLOCK: as an unknown command, by always granting, or by sometimes granting."""


class Cancelled(BaseException):
    """Raised inside a cancelled task."""


class Keys:
    """The simulated keyspace."""

    def __init__(self, now_ms: Callable[[], int], grants: Callable[[], bool] | None) -> None:
        self._now_ms, self._grants = now_ms, grants
        self.asked: list[str] = []
        self.data: dict[str, tuple[Any, int]] = {}

    def get(self, key: str) -> Any:
        value, end_ms = self.data.get(key, (None, 0))
        return value if end_ms > self._now_ms() else None

    def execute(self, args: tuple[Any, ...]) -> Any:
        """Execute a command and return its reply, or `NOT_YET` if it blocks."""
        name, key, *rest = args
        held = self.get(key)
        self.asked.append(name)
        match name:
            case "GETORLOCK":
                if self._grants is None:
                    return ResponseError("ERR unknown command 'GETORLOCK'")
                if held is not None or not self._grants():
                    return held
                self.data[key] = rest[0], self._now_ms() + int(rest[1])
                return 1
            case "GET":
                return held
            case "SET":
                value = rest[0] if isinstance(rest[0], bytes) else str(rest[0]).encode()
                if "GET" in rest:
                    self.data[key] = value, self._now_ms() + rest[2]
                    return held
                if ("NX" in rest and held is not None) or ("IFEQ" in rest and held != rest[2]):
                    return None
                if "KEEPTTL" in rest:
                    end_ms = self.data[key][1]
                elif "PXAT" in rest:
                    end_ms = 2**60
                else:
                    end_ms = self._now_ms() + rest[rest.index("PX") + 1]
                self.data[key] = value, end_ms
                return b"OK"
            case "PEXPIREAT":
                return int(held is not None)
            case "PEXPIRE":
                if held is None:
                    return 0
                self.data[key] = held, self._now_ms() + rest[0]
                return 1
            case "PTTL":
                return -2 if held is None else self.data[key][1] - self._now_ms()
            case "RPUSH":
                self.data[key] = rest[0], 2**60
                return 1
            case "BLMOVE":
                return held if held is not None else NOT_YET
            case "LINDEX":
                return held
            case "UNLINK" | "DELIFEQ":
                if held is None or (name == "DELIFEQ" and held != rest[0]):
                    return 0
                del self.data[key]
                return 1
        raise AssertionError(f"the simulation does not implement the command {args}")


class Event:
    """A one-shot event."""

    def __init__(self) -> None:
        self.happened = False

    def set(self) -> None:
        self.happened = True


@attrs.define(eq=False)
class Task:
    """A running step generator and its scheduling state."""

    steps: Generator[Any, Any, Any]
    floor: int
    step: Any = None
    since_ms: int = 0
    executed: Any = NOT_YET
    cancelled: bool = False
    has_renewed: bool = False
    loading: int | None = None
    saving: int | None = None
    many: BatchLoad | None = None
    context: Context = attrs.field(factory=Context)


@attrs.define(eq=False, slots=False)
class World:
    """Simulated processes and a versioned database, with invariants that are checked as the tasks run.

    Attributes:
        processes: the number of processes that share the cache.
        rng: the source of all random decisions.
        cancelling: the probability that a scheduled task is cancelled instead of advanced.
        server: one of `SERVERS`.
        loads_end_ms: no loader returns before this time.
    """

    rng: random.Random
    processes: int = 3
    cancelling: float = 0.0
    policy: Policy = attrs.field(factory=lambda: Policy.of(10, stale=10, load_timeout=1_000))
    tagged: bool = False
    server: str = "pycluster"
    loads_end_ms: int = 0
    now_ms: int = 1_000_000
    version: int = 0
    floor: int = 0
    loads: int = 0
    loading: int = 0
    loading_most: int = 0
    tasks: list[Task] = attrs.field(factory=list)
    results: list[Any] = attrs.field(factory=list)

    def __attrs_post_init__(self) -> None:
        grants = {"valkey": None, "pycluster": lambda: True, "busy": lambda: self.rng.random() < 0.5}
        self.keys = Keys(lambda: self.now_ms, grants[self.server])
        values = ValueCodec(Codec(JSON))
        self.readers = [
            ReadThrough(
                values,
                CircuitBreaker(Router((), ClientOptions(), self.rng)),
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
        steps = self._reader(process).fetch(CacheRequest("key", self.tags, self.policy))
        return self._begin(Task(steps, self.floor))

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

        return self._begin(Task(oldest(), self.floor, many=many))

    def change(self) -> None:
        """Update the database, then invalidate the cache. Calls that start afterwards must see the update."""
        self.version += 1
        store, version = self.rng.choice(self.stores), self.version

        def telling() -> Generator[Any, Any, None]:
            yield from store.invalidate(["tag"]) if self.tagged else store.delete(KEYS)
            self.floor = max(self.floor, version)

        self._begin(Task(telling(), -1))

    def save(self, value: int) -> None:
        """Start a task that writes a value through the cache."""
        store = self.rng.choice(self.stores)
        steps = write_through(
            store, CompareAndSet(), "key", value, self.tags.names, ttl_ms=10_000, timeout_ms=1_000
        )
        self._begin(Task(steps, -1, saving=value))

    def cached(self) -> Any:
        """Return the value that a reader would find in the cache, or None on a miss."""
        raw = self.keys.get("key")
        found = None if raw is None else parse_envelope(raw)
        versions = [self.keys.get(key) for key in self.tags.keys]
        if not isinstance(found, Entry) or found.tags != self.tags.encode_versions(versions):
            return None
        return self.stores[0].values.decode(found)

    def _begin(self, task: Task) -> Task:
        self.tasks.append(task)
        self._go_on(task, lambda: next(task.steps))
        return task

    def _go_on(self, task: Task, advance: Callable[[], Any]) -> None:
        task.executed, task.since_ms = NOT_YET, self.now_ms
        result: Any = None
        try:
            task.step = task.context.run(advance)
            return
        except StopIteration as stop:
            result = stop.value
        except Cancelled:
            task.floor = -1
        self.tasks.remove(task)
        if task.floor >= 0:
            assert result >= task.floor, (
                "stale read: the result predates an invalidation that completed before the call"
            )
            self.results.append(result)

    def turn(self) -> None:
        """Advance or cancel one randomly chosen task."""
        self.now_ms += self.rng.choice((0, 0, 1, 5))
        task = self.rng.choice(self.tasks)
        if self._may_be_cancelled(task) and self.rng.random() < self.cancelling:
            self.cancel(task)
        else:
            self.advance(task)

    def advance(self, task: Task) -> None:
        """Execute the task's current step, or deliver its result if it has already been executed."""
        answer = task.executed
        if answer is NOT_YET:
            task.executed = self._execute(task)
        elif isinstance(answer, Exception):
            self._go_on(task, lambda: task.steps.throw(answer))
        else:
            self._go_on(task, lambda: task.steps.send(answer))

    def cancel(self, task: Task) -> None:
        """Cancel the task, whether or not its current step has been executed."""
        task.cancelled = True
        self._end_load(task)
        self._go_on(task, lambda: task.steps.throw(Cancelled()))

    def _may_be_cancelled(self, task: Task) -> bool:
        """A task is cancelled at most once, and never during cleanup."""
        closing = isinstance(task.step, SendAll) and task.step.cleanup
        return not (task.cancelled or closing) and (task.floor >= 0 or task.saving is not None)

    def _execute(self, task: Task) -> Any:
        step, waited_ms = task.step, self.now_ms - task.since_ms
        match step:
            case Send():
                reply = self.keys.execute(step.request.args)
                return None if reply is NOT_YET and waited_ms > step.request.block_ms else reply
            case SendAll():
                return [self.keys.execute(request.args) for request in step.requests]
            case Load():
                if task.loading is None:
                    task.loading = self.version
                    self.loads += 1
                    self.loading += 1
                    self.loading_most = max(self.loading_most, self.loading)
                    return NOT_YET
                if self._renews(task, step.renewal) or self.now_ms < self.loads_end_ms:
                    return NOT_YET
                value = task.loading
                if task.saving is not None:
                    self.version = task.saving
                self._end_load(task)
                return value if task.many is None else dict.fromkeys(task.many.missing, value)
            case WaitFor():
                return True if step.event.happened else (False if waited_ms > step.timeout_ms else NOT_YET)
            case Sleep():
                return None if waited_ms >= step.duration_ms else NOT_YET
            case InBackground():
                if self.rng.random() < 0.5:
                    return False
                self._begin(Task(step.steps(), -1, many=task.many))
                return True
        raise AssertionError(f"the simulation does not implement the step {step}")

    def _renews(self, task: Task, renewal: Renewal | None) -> bool:
        """Start a lock renewal if one is due, and return whether it was."""
        if renewal is None:
            return False
        due_ms = renewal.interval_ms if task.has_renewed else renewal.first_ms or renewal.interval_ms
        if self.now_ms - task.since_ms <= due_ms:
            return False
        task.since_ms, task.has_renewed = self.now_ms, True
        self._begin(Task(renewal.steps(), -1))
        return True

    def _end_load(self, task: Task) -> None:
        if task.loading is not None:
            task.loading = None
            self.loading -= 1

    def finish(self) -> None:
        """Start one more call, run all tasks to completion, and check that no flight or grant has leaked."""
        self.cancelling = 0
        self.call()
        for _ in range(200_000):
            if not self.tasks:
                break
            self.turn()
        assert not self.tasks, [task.step for task in self.tasks]
        assert all(not len(reader.flights) and not len(reader.grants) for reader in self.readers)
