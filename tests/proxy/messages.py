"""Workloads whose subscribers must receive every message and keyspace event exactly once."""

import uuid
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from proxy.load import Step, Workload
from support.waiting import WAIT_TIMEOUT_S

SCRIPT = "return redis.call('PUBLISH', ARGV[1], ARGV[2])"
KINDS = ("channel", "pattern", "shard", "script", "transaction", "set", "expired")
ORDERED_KINDS = ("channel", "pattern", "shard")
SHARD_CHANNEL_TAG = "{b}"
"""The hash tag of slot 3300."""


def message_workloads(
    name: str, publisher: Callable[[], Any], subscriber: Callable[[], Any]
) -> dict[str, Workload]:
    """Return a workload for each kind of message. The callables create redis-py clients."""
    return {f"{name} {kind}": _messages(name, kind, publisher, subscriber) for kind in KINDS}


@contextmanager
def _messages(
    name: str, kind: str, publisher: Callable[[], Any], subscriber: Callable[[], Any]
) -> Iterator[Step]:
    prefix = uuid.uuid4().hex
    channel = SHARD_CHANNEL_TAG + prefix
    sent: list[str] = []
    received: list[str] = []
    with publisher() as client, subscriber() as listener, listener.pubsub() as pubsub:
        if kind == "pattern":
            # This pattern can match keyspace events, so the proxy subscribes to it on every shard.
            pubsub.psubscribe(f"*{channel}")
        elif kind == "shard":
            pubsub.ssubscribe(channel)
        else:
            pubsub.subscribe(f"__keyevent@0__:{kind}" if kind in ("set", "expired") else channel)
        assert pubsub.get_message(timeout=WAIT_TIMEOUT_S)["data"] == 1

        def receive(timeout_s: float) -> bool:
            message = pubsub.get_message(timeout=timeout_s)
            if message is not None and message["data"].decode().startswith(prefix):
                received.append(message["data"].decode())
            return message is not None

        def step(number: int) -> None:
            sent.append(f"{prefix}:{number}")
            _send(client, kind, channel, sent[-1])
            while receive(0):
                pass

        yield step
        while not set(received).issuperset(sent) and receive(WAIT_TIMEOUT_S):
            pass
    lost, repeated = Counter(sent) - Counter(received), Counter(received) - Counter(sent)
    assert not lost + repeated, f"{name} {kind}: of {len(sent)}, lost {[*lost]} and repeated {[*repeated]}"
    assert kind not in ORDERED_KINDS or received == sent, f"{name} {kind}: the order has changed"


def _send(client: Any, kind: str, channel: str, key: str) -> None:
    match kind:
        case "shard":
            client.spublish(channel, key)
        case "script":
            client.eval(SCRIPT, 1, key, channel, key)
        case "transaction":
            client.pipeline().incr(key).publish(channel, key).execute()
        case "set" | "expired":
            client.set(key, 1, px=50 if kind == "expired" else None)
        case _:
            client.publish(channel, key)
