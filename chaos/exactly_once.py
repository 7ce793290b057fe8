"""A workload that detects any lost or duplicated effect: counters, transactions, lists and blocking pops.

Each client owns its keys, so it knows the reply that every command must return.
"""

import itertools
import threading
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager

import attrs

from pycluster.chaos.workload import NamespaceContext
from pycluster.client import Cluster, ClusterError

CLIENT_SETTINGS = {"timeout_s": 30.0, "retries_max": 1_000}
"""Long enough for the cluster to recover from any one fault."""
PAUSE_S = 0.01
RESTART_PAUSE_S = 0.1
POP_TIMEOUT_S = 1


@attrs.define
class ExactlyOnceReport:
    """The result of the workload.

    Attributes:
        operations: The number of completed calls.
        errors: The errors that calls raised.
        wrong_effects: A description of each reply that shows a lost or duplicated effect.
        longest_call_s: The duration of the slowest call, other than a blocking pop.
    """

    operations: int = 0
    errors: list[str] = attrs.field(factory=list)
    wrong_effects: list[str] = attrs.field(factory=list)
    longest_call_s: float = 0.0


class ExactlyOnceWorkload:
    """Runs a writer thread and a consumer thread for each client. A client stops at its first problem.

    With ``restarts``, the client then starts again with new keys, because the state of its keys is unknown.
    """

    def __init__(
        self,
        connect: Callable[[], Cluster[str]],
        clients: int,
        namespaces: Sequence[NamespaceContext],
        *,
        restarts: bool,
    ) -> None:
        self._restarts = restarts
        self.report = ExactlyOnceReport()
        self._connect = connect
        self._namespaces = list(itertools.islice(itertools.cycle(namespaces), clients))
        self._stopping = threading.Event()
        self._lock = threading.Lock()

    @contextmanager
    def running(self) -> Iterator[None]:
        """Run the clients during the block. They then drain their lists."""
        threads = [_start_thread(self._run_client, namespace) for namespace in self._namespaces]
        try:
            yield
        finally:
            self._stopping.set()
        for thread in threads:
            thread.join()

    def _run_client(self, enter: NamespaceContext) -> None:
        while True:
            keys = _ClientKeys(f"chaos:once:{uuid.uuid4().hex[:8]}")
            consumer = _start_thread(self._run, self._consume, keys, enter)
            self._run(self._write, keys, enter)
            consumer.join()
            if not self._restarts or self._stopping.wait(RESTART_PAUSE_S):
                return

    def _run(
        self,
        role: Callable[[Cluster[str], _ClientKeys], None],
        keys: _ClientKeys,
        enter: NamespaceContext,
    ) -> None:
        try:
            with enter(), closing(self._connect()) as cluster:
                role(cluster, keys)
        except ClusterError as exc:
            self.report.errors.append(f"{type(exc).__name__}: {exc}")
        except _WrongEffectError as exc:
            self.report.wrong_effects.append(f"{keys.prefix}: {exc}")
        finally:
            keys.has_stopped.set()

    def _write(self, cluster: Cluster[str], keys: _ClientKeys) -> None:
        counter = f"{keys.prefix}:counter"
        while not self._stopping.wait(PAUSE_S) and not keys.has_stopped.is_set():
            count, start_s = 6 * keys.pushed, time.monotonic()
            self._expect("INCR", cluster.incr(counter), count + 1, start_s)
            start_s = time.monotonic()
            with cluster.pipeline(transaction=True) as transaction:
                transaction.incr(counter)
                transaction.incr(counter)
                self._expect("MULTI", transaction.execute(), [count + 2, count + 3], start_s)
            start_s = time.monotonic()
            with cluster.pipeline() as pipeline:
                pipeline.rpush(f"{keys.prefix}:list", keys.pushed)
                for _ in range(3):
                    pipeline.incr(counter)
                self._expect("a pipeline", pipeline.execute()[1:], [count + 4, count + 5, count + 6], start_s)
            keys.pushed += 1

    def _consume(self, cluster: Cluster[str], keys: _ClientKeys) -> None:
        popped = 0
        while True:
            is_last = keys.has_stopped.is_set()
            if (reply := cluster.blpop(f"{keys.prefix}:list", timeout=POP_TIMEOUT_S)) is not None:
                self._expect("BLPOP", reply[1], str(popped), time.monotonic())
                popped += 1
            elif is_last:
                break
        if popped < keys.pushed:
            raise _WrongEffectError(f"{keys.pushed} elements were pushed, but only {popped} were popped")

    def _expect(self, name: str, reply: object, expected: object, start_s: float) -> None:
        with self._lock:
            self.report.operations += 1
            self.report.longest_call_s = max(self.report.longest_call_s, time.monotonic() - start_s)
        if reply != expected:
            raise _WrongEffectError(f"{name} returned {reply!r} instead of {expected!r}")


def _start_thread(target: Callable[..., None], *args: object) -> threading.Thread:
    thread = threading.Thread(target=target, args=args, daemon=True)
    thread.start()
    return thread


@attrs.define
class _ClientKeys:
    """The state that a client's two threads share."""

    prefix: str
    pushed: int = 0
    has_stopped: threading.Event = attrs.field(factory=threading.Event)


class _WrongEffectError(Exception):
    """A reply shows that an effect was lost or duplicated."""
