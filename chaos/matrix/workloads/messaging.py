"""Job queues and subscriptions."""

import time
from collections.abc import Callable, Sequence
from contextlib import closing

from pycluster.chaos.matrix.invariants import AtMostOnce, JobQueue, ViolationError
from pycluster.chaos.matrix.ports import CLUSTER_PORTS, SHARDED_PORTS, Port
from pycluster.chaos.matrix.workloads.base import Circumstances, NoProgressError, Workload
from pycluster.client import ClusterError, ConnectionLostError
from pycluster.client.errors import maybe_executed

BATCH = 4
BLOCK_S = 0.2
PROMPT_S = 1.0
"""A planned step may disconnect a client that has waited longer than this, as on an overloaded machine."""
SUBSCRIBE_ROUNDS, DROPS_MAX = 16, 1
"""At most `DROPS_MAX` rounds may lose a message that PUBLISH counted, which allows for a failover."""
LOSSLESS_PORTS = frozenset({Port.PROXY, Port.REDIS, Port.CACHE})
"""The ports whose subscribers stay connected during a planned step."""
PUBLISH_SCRIPT = "return redis.call('PUBLISH', ARGV[1], ARGV[2])"


class Queues(Workload):
    """A producer and a blocking consumer that send no idempotency tokens, like a third-party job queue."""

    pause_s = 0.1

    def prepare(self) -> None:
        self._client = self.connect(idempotency_tokens=False)
        self._key, self._queue = f"{self.prefix}jobs", JobQueue()

    def loops(self) -> Sequence[Callable[[], None]]:
        return [self.step, self._consume]

    def step(self) -> None:
        jobs = [self.unique() for _ in range(self.rng.randint(1, BATCH))]
        with self._queue.jobs.adding(*jobs):
            self._client.execute("LPUSH", self._key, *jobs)

    def verify(self, circumstances: Circumstances) -> None:
        queued = self._client.execute("LRANGE", self._key, 0, -1)
        self._queue.check(queued, is_planned=circumstances.is_planned)

    def _consume(self) -> None:
        for index in range(BATCH):
            if (job := self._pop()) is not None:
                self._queue.delivered.append(job)
            elif index:
                return
            else:
                raise NoProgressError("no job arrived")

    def _pop(self) -> str | None:
        begin = time.monotonic()
        try:
            reply = self._client.brpop([self._key], BLOCK_S)
        except ClusterError as exc:
            if isinstance(exc, ConnectionLostError) and time.monotonic() - begin < PROMPT_S:
                self._queue.disconnected_pops += 1
            elif maybe_executed(exc):
                self._queue.failed_pops += 1
            raise
        return None if reply is None else reply[1]


class Subscriptions(Workload):
    """Checks that no event loses a message without disconnecting its subscriber, and a planned step none."""

    def prepare(self) -> None:
        self._client, self._channel = self.connect(), AtMostOnce()
        self._subscriber = self.resources.enter_context(closing(self._client.pubsub()))
        self._subscriber.subscribe(self.name)
        if self.port in LOSSLESS_PORTS:
            self._subscriber.psubscribe(f"{self.name}/*")
            self._subscriber.ssubscribe(self.name)

    def step(self) -> None:
        commands: list[tuple[str, ...]] = [("PUBLISH", self.name)]
        if self.port in LOSSLESS_PORTS:
            script = ("EVAL", PUBLISH_SCRIPT, "1", self.prefix + self.unique(), self.name)
            commands = [*commands, ("PUBLISH", f"{self.name}/a"), ("SPUBLISH", self.name), script] * BATCH
        messages = [self.unique() for _ in commands]
        self._channel.published.update(messages)
        for command, message in zip(commands, messages, strict=True):
            self._client.execute(*command, message)
            self._channel.confirmed.add(message)
        if not self._receive(set(messages), BLOCK_S):
            raise NoProgressError("a published message did not arrive")

    def _receive(self, messages: set[str], timeout_s: float | None) -> bool:
        """Wait for the messages that follow the latest gap. Return False after a timeout or another gap."""
        missing = messages - self._channel.received - self._channel.excused
        while missing:
            if (received := self._subscriber.get_message(timeout=timeout_s)) is None:
                return False
            if received["type"] in ("message", "pmessage", "smessage"):
                self._channel.receive(str(received["data"]))
                missing.discard(str(received["data"]))
            elif received["type"] == "missed":
                self._channel.report_gap()
                return False
        return True

    def verify(self, circumstances: Circumstances) -> None:
        self._receive(self._channel.confirmed, self._client.options.timeout_s)
        self._channel.check_no_silent_loss()
        may_disconnect = circumstances.closes_ports or (
            circumstances.interrupts_host_links and self.port in SHARDED_PORTS
        )
        if self.port in LOSSLESS_PORTS and circumstances.is_planned and not may_disconnect:
            self._channel.check_complete()
        # At node ports, PUBLISH counts only the subscribers of one node.
        if self.port not in CLUSTER_PORTS:
            drops = sum(self._drops_first_message() for _ in range(SUBSCRIBE_ROUNDS))
            if drops > DROPS_MAX:
                raise ViolationError(
                    f"{drops} of {SUBSCRIBE_ROUNDS} new subscribers missed a message that PUBLISH counted"
                )

    def _drops_first_message(self) -> bool:
        """Publish without waiting for the subscription's confirmation, as redis-py does."""
        channel = f"{self.name}:{self.unique()}"
        with self._client.dedicated(protocol=3) as subscriber:
            subscriber.send("SUBSCRIBE", channel)
            is_counted = self._client.publish(channel, "first") == 1
            subscriber.next_push(self._client.options.timeout_s)
            self._client.publish(channel, "second")
            if (push := subscriber.next_push(self._client.options.timeout_s)) is None:
                raise NoProgressError("a new subscriber received no message")
            return is_counted and push[-1] in ("second", b"second")
