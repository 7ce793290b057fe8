"""Background clients that check every reply while a test injects faults."""

import itertools
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractContextManager, closing, contextmanager

import pymemcache
from proxy.clusters import HOST, connect
from support.tiers import LOAD_PAUSE_S
from support.waiting import WAIT_TIMEOUT_S, wait_until

Step = Callable[[int], None]
"""Performs round number 1, 2, 3 ... of a workload and asserts its exact results."""

Workload = AbstractContextManager[Step]


@contextmanager
def running_workloads(workloads: Mapping[str, Workload]) -> Iterator[Callable[[], None]]:
    """Run each workload in a thread, from before the block until after it, and raise the first failure.

    The notes of that exception list the failures of all workloads.
    Yields a function that waits until every workload has started and completed another round.
    """
    stopping = threading.Event()
    rounds = dict.fromkeys(workloads, 0)

    def run(name: str) -> None:
        with workloads[name] as step:
            for number in itertools.count(1):
                step(number)
                rounds[name] = number
                if stopping.is_set():
                    return
                time.sleep(LOAD_PAUSE_S)

    def wait_for_progress() -> None:
        targets = {name: count + 2 for name, count in rounds.items()}

        def has_progressed() -> bool:
            is_reached = all(rounds[name] >= target for name, target in targets.items())
            return is_reached or any(future.done() for future in futures)

        wait_until(has_progressed, "every workload to make progress")
        for future in futures:
            if future.done():
                future.result()

    futures: list[Future[None]] = []
    try:
        with ThreadPoolExecutor(len(workloads)) as pool:
            futures += [pool.submit(run, name) for name in workloads]
            try:
                wait_for_progress()
                yield wait_for_progress
                wait_for_progress()
            finally:
                stopping.set()
        for future in futures:
            future.result()
    except Exception as exc:
        for name, future in zip(workloads, futures, strict=False):
            if (failure := future.exception()) is not None:
                cause = f"{type(failure).__name__}: {failure}"
                exc.add_note(f"workload {name!r} failed after {rounds[name]} rounds: {cause}")
        raise


@contextmanager
def pipelines(port: int, keys: list[str], **options: int) -> Iterator[Step]:
    """Pipeline writes that are not idempotent between reads of the same key.

    A lost, repeated or reordered command changes a reply, as does a read that sees a later write.
    """
    with connect(port, **options) as client:
        client_id = client.client_id()

        def step(number: int) -> None:
            pipeline, expected = client.pipeline(transaction=False), list[object]()
            for key in keys:
                counter, items, text = (f"{{{key}}}{name}" for name in ("counter", "list", "text"))
                pipeline.get(counter).incr(counter).get(counter)
                expected += [b"%d" % (number - 1) if number > 1 else None, number, b"%d" % number]
                pipeline.llen(items).rpush(items, "first").rpush(items, number).lrange(items, -2, -1)
                expected += [2 * number - 2, 2 * number - 1, 2 * number, [b"first", b"%d" % number]]
                pipeline.strlen(text).append(text, "x")
                expected += [number - 1, number]
            # redis-py would silently replace a connection that was closed between two rounds.
            assert pipeline.client_id().execute() == [*expected, client_id]

        yield step


@contextmanager
def counters(port: int, keys: list[str]) -> Iterator[Step]:
    """Pipeline so many increments that a Redis port uses a shared link for most of them."""
    count = 500
    with connect(port) as client:

        def step(number: int) -> None:
            for key in keys:
                pipeline = client.pipeline(transaction=False)
                for _ in range(count):
                    pipeline.incr(f"{{{key}}}busy")
                assert pipeline.execute() == [*range((number - 1) * count + 1, number * count + 1)]

        yield step


@contextmanager
def split_commands(port: int, keys: list[str]) -> Iterator[Step]:
    """Pipeline multi-key commands whose keys are in different slots."""
    keys = [f"{{{key}}}split" for key in keys]
    with connect(port) as client:

        def step(number: int) -> None:
            pipeline = client.pipeline(transaction=False)
            pipeline.exists(*keys).mset(dict.fromkeys(keys, number)).mget(keys).delete(*keys)
            assert pipeline.execute() == [0, True, [b"%d" % number] * len(keys), len(keys)]

        yield step


@contextmanager
def transactions(port: int, keys: list[str]) -> Iterator[Step]:
    """Increment two counters per key in one transaction, which may span slots."""
    counters = [f"{{{key}}}transaction:{name}" for key in keys for name in "ab"]
    with connect(port) as client:

        def step(number: int) -> None:
            pipeline = client.pipeline()
            for counter in counters:
                pipeline.incr(counter)
            assert pipeline.execute() == [number] * len(counters)

        yield step


@contextmanager
def scripts(port: int, keys: list[str]) -> Iterator[Step]:
    """Increment counters with EVALSHA. The script is loaded only once."""
    with connect(port) as client:
        digest = client.script_load("return redis.call('INCR', KEYS[1])")

        def step(number: int) -> None:
            pipeline = client.pipeline(transaction=False)
            for counter in (f"{{{key}}}script" for key in keys):
                pipeline.evalsha(digest, 1, counter).get(counter)
            assert pipeline.execute() == [number, b"%d" % number] * len(keys)

        yield step


@contextmanager
def queues(port: int, keys: list[str]) -> Iterator[Step]:
    """Push to lists and pop with a blocking command, which must return every element exactly once."""
    with connect(port) as client:

        def step(number: int) -> None:
            for queue in (f"{{{key}}}queue".encode() for key in keys):
                assert client.rpush(queue, number) == 1
                assert tuple(client.blpop([queue], 0)) == (queue, b"%d" % number)

        yield step


@contextmanager
def memcached_requests(port: int, keys: list[str]) -> Iterator[Step]:
    """Send memcached requests whose repetition would change a reply."""
    counters = [f"{{{key}}}item" for key in keys]
    client = pymemcache.Client((HOST, port), default_noreply=False, timeout=2 * WAIT_TIMEOUT_S, no_delay=True)
    with closing(client):
        assert client.set_many(dict.fromkeys(counters, "0")) == []

        def step(number: int) -> None:
            for counter in counters:
                client.incr(counter, 1, noreply=True)
                assert client.incr(counter, 1) == 2 * number
            assert client.get_many(counters) == dict.fromkeys(counters, b"%d" % (2 * number))
            key = counters[number % len(counters)] + ":temporary"
            assert client.add(key, "a")
            assert client.append(key, "b")
            value, token = client.gets(key)
            assert (value, client.cas(key, "c", token)) == (b"ab", True)
            assert client.delete(key)

        yield step
