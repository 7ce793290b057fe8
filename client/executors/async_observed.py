"""OpenTelemetry instrumentation for the executor of async clients."""

from collections.abc import Coroutine, Sequence
from contextlib import AbstractContextManager
from typing import Any

from pycluster.client.address import Address
from pycluster.client.executors.async_executor import AsyncExecutor
from pycluster.client.executors.telemetry import Telemetry, with_telemetry_listener
from pycluster.client.options import ClientOptions
from pycluster.client.protocol.command_table import command_name
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import Argument


class AsyncObservedExecutor(AsyncExecutor):
    """An executor that records a span for each command."""

    def __init__(self, seeds: tuple[Address, ...], options: ClientOptions, telemetry: Telemetry) -> None:
        super().__init__(seeds, with_telemetry_listener(options, telemetry))
        self._telemetry = telemetry

    def call(
        self, request: Request[Any], timeout_ms: int, retries_max: int | None = None
    ) -> Coroutine[Any, Any, Any]:
        if not self._telemetry.is_enabled():
            return AsyncExecutor.call(self, request, timeout_ms, retries_max)  # `super` is slower
        return self._call_in_span(request, timeout_ms, retries_max)

    async def _call_in_span(self, request: Request[Any], timeout_ms: int, retries_max: int | None) -> Any:
        with self._telemetry.trace_operation(command_name(request.args)):
            return await super().call(request, timeout_ms, retries_max)

    def call_chunk(
        self, requests: Sequence[Request[Any]], timeout_ms: int, retries_max: int | None = None
    ) -> Coroutine[Any, Any, Any]:
        if not self._telemetry.is_enabled():
            return AsyncExecutor.call_chunk(self, requests, timeout_ms, retries_max)
        return self._call_chunk_in_span(requests, timeout_ms, retries_max)

    async def _call_chunk_in_span(
        self, requests: Sequence[Request[Any]], timeout_ms: int, retries_max: int | None
    ) -> list[Any]:
        with self.observe(requests[0].args, len(requests)) as errors:
            replies = await super().call_chunk(requests, timeout_ms, retries_max)
            errors += [reply for reply in replies if isinstance(reply, Exception)]
            return replies

    def observe(self, args: Sequence[Argument], batch_size: int = 1) -> AbstractContextManager[list[Any]]:
        if not self._telemetry.is_enabled():
            return super().observe(args)
        return self._telemetry.trace_operation(command_name(args), batch_size=batch_size)


def make_async_executor(seeds: tuple[Address, ...], options: ClientOptions) -> AsyncExecutor:
    """Create the executor for the async client, instrumented if OpenTelemetry is installed."""
    telemetry = Telemetry.create_if_available(seeds, options.database)
    if telemetry is None:
        return AsyncExecutor(seeds, options)
    return AsyncObservedExecutor(seeds, options, telemetry)
