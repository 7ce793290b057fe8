# Generated from async_pubsub.py by scripts/generate blocking. Do not edit.
"""Pub/sub for the blocking client."""

from collections.abc import Iterator
from typing import Any, Self

from pycluster.client.protocol.resp import Argument
from pycluster.client.pubsub.steps import Handler, Message, Steps
from pycluster.client.pubsub.subscriber import Subscriber


class PubSub(Subscriber):
    """A pub/sub subscriber that resubscribes after node failures.

    Several threads can use it at once: for example, one listens while others subscribe and unsubscribe.
    Each message goes to one reader.

    A message is a dict with ``type``, ``pattern``, ``channel`` and ``data``. A message of type ``missed``
    reports that a channel or pattern was resubscribed and that messages may have been lost.
    """

    def subscribe(self, *channels: Argument, **handlers: Handler) -> None:
        """Subscribe to channels, and wait up to the client's timeout for the server's confirmation.

        ``get_message`` passes the messages of a channel with a handler to that handler instead of returning
        them. An interrupted call may still subscribe.
        """
        self._drive(self._add_subscriptions("subscribe", channels, handlers))

    def psubscribe(self, *patterns: Argument, **handlers: Handler) -> None:
        """Subscribe to all channels that match a glob pattern."""
        self._drive(self._add_subscriptions("psubscribe", patterns, handlers))

    def ssubscribe(self, *channels: Argument, **handlers: Handler) -> None:
        """Subscribe to sharded channels, which receive messages from SPUBLISH."""
        self._drive(self._add_subscriptions("ssubscribe", channels, handlers))

    def unsubscribe(self, *channels: Argument) -> None:
        """Unsubscribe from the given channels, or from all channels if none are given."""
        self._drive(self._remove_subscriptions("subscribe", channels))

    def punsubscribe(self, *patterns: Argument) -> None:
        """Unsubscribe from the given patterns, or from all patterns if none are given."""
        self._drive(self._remove_subscriptions("psubscribe", patterns))

    def sunsubscribe(self, *channels: Argument) -> None:
        """Unsubscribe from the given sharded channels, or from all of them if none are given."""
        self._drive(self._remove_subscriptions("ssubscribe", channels))

    def get_message(
        self, ignore_subscribe_messages: bool = False, timeout: float | None = 0.0
    ) -> Message | None:
        """Return the next message, or None on timeout.

        Args:
            ignore_subscribe_messages: Skip subscribe and unsubscribe confirmations.
            timeout: The maximum wait in seconds, or None to wait indefinitely.
        """
        wait_ms = round((60 if timeout is None else timeout) * 1_000)
        while True:
            message: Message | None = self._drive(self._get_message_steps(wait_ms, ignore_subscribe_messages))
            if message is not None or timeout is not None:
                return message

    def listen(self) -> Iterator[Message]:
        """Yield messages as they arrive, until there are no subscriptions left."""
        while self.subscribed:
            if message := self.get_message(timeout=1):
                yield message

    def close(self) -> None:
        """Close the connections and drop all subscriptions."""
        self._close_links()

    def _drive(self, steps: Steps[Any]) -> Any:
        self._executor.ensure_slots_loaded()
        try:
            result = None
            while True:
                with self._lock:
                    try:
                        step = steps.send(result)
                    except StopIteration as stop:
                        return stop.value
                result = self._execute_step(step)
        finally:
            with self._lock:
                steps.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()
