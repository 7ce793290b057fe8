"""A thread that dispatches pub/sub messages to their handlers."""

import logging
import threading
from collections.abc import Callable
from typing import Any, Final, Protocol

from pycluster.client.errors import MissedMessagesError
from pycluster.client.forks import fork_generation

log = logging.getLogger(__name__)

POLL_INTERVAL_S_MIN: Final = 0.1
"""Minimum interval between checks of the stop flag. Messages are still handled as they arrive."""

type ErrorHandler[S] = Callable[[BaseException, S, SubscriberThread], Any]
"""Called with an exception, the subscriber and its thread."""


class MessageSource(Protocol):
    """The methods of a subscriber that its thread calls."""

    def get_message(self, ignore_subscribe_messages: bool, timeout: float) -> dict[str, Any] | None:
        """Wait up to ``timeout`` seconds for a message, and pass it to its handler or return it."""

    def close(self) -> None:
        """Close the connections."""


class SubscriberThread(threading.Thread):
    """Dispatches messages until :meth:`stop` is called or an exception goes unhandled.

    Args:
        subscriber: The source of messages. The thread takes ownership of it and closes it on exit.
        sleep_time: Seconds to wait for a message before checking whether to stop.
        daemon: Whether the process may exit while the thread is running.
        exception_handler: Called with the exception, the subscriber and the thread. If None, an exception
            terminates the thread. After a reconnect it gets `MissedMessagesError`, which is otherwise logged.
    """

    def __init__(
        self,
        subscriber: MessageSource,
        sleep_time: float,
        daemon: bool,
        exception_handler: ErrorHandler[Any] | None,
    ) -> None:
        super().__init__(name="pycluster subscriber", daemon=daemon)
        self._subscriber, self._wait_s = subscriber, max(sleep_time, POLL_INTERVAL_S_MIN)
        self._exception_handler = exception_handler
        self._stopping = threading.Event()
        self._generation = fork_generation()

    def run(self) -> None:
        """Dispatch messages until stopped."""
        try:
            while not self._stopping.is_set() and self._generation == fork_generation():
                try:
                    message = self._subscriber.get_message(
                        ignore_subscribe_messages=True, timeout=self._wait_s
                    )
                except BaseException as exc:
                    if self._exception_handler is None:
                        raise
                    self._exception_handler(exc, self._subscriber, self)
                else:
                    if message is not None and message["type"] == "missed":
                        self._report_gap()
        finally:
            self._subscriber.close()

    def _report_gap(self) -> None:
        error = MissedMessagesError("the subscriber has reconnected, and may have missed messages")
        if self._exception_handler is None:
            log.warning("%s; pass exception_handler to run_in_thread to catch up", error)
        else:
            self._exception_handler(error, self._subscriber, self)

    def stop(self, timeout: float | None = None) -> None:
        """Stop the thread and wait up to ``timeout`` seconds for it to exit. Safe to call from a handler."""
        if self._generation != fork_generation():
            return  # the thread runs in the parent process
        self._stopping.set()
        if threading.current_thread() is not self and self.is_alive():
            self.join(timeout)
