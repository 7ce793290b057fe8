# Generated from async_observed.py by scripts/generate blocking. Do not edit.
"""OpenTelemetry instrumentation for the executor of blocking clients."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AbstractContextManager
from typing import Any

from pycluster.client.address import Address
from pycluster.client.executors.executor import Executor
from pycluster.client.executors.telemetry import Telemetry, with_telemetry_listener
from pycluster.client.options import ClientOptions
from pycluster.client.protocol.command_table import command_name
from pycluster.client.protocol.request import Part, Request
from pycluster.client.protocol.resp import Argument
from pycluster.client.routing.batch import Batch


class ObservedExecutor(Executor):
    """An executor that records a span for each command."""

    def __init__(self, seeds: tuple[Address, ...], options: ClientOptions, telemetry: Telemetry) -> None:
        super().__init__(seeds, with_telemetry_listener(options, telemetry))
        self._telemetry = telemetry

    def call(self, request: Request[Any], timeout_ms: int, retries_max: int | None = None) -> Any:
        if not self._telemetry.is_enabled():
            return Executor.call(self, request, timeout_ms, retries_max)  # `super` is slower
        return self._call_in_span(request, timeout_ms, retries_max)

    def _call_in_span(self, request: Request[Any], timeout_ms: int, retries_max: int | None) -> Any:
        with self._telemetry.trace_operation(command_name(request.args)):
            return super().call(request, timeout_ms, retries_max)

    def call_chunk(
        self, requests: Sequence[Request[Any]], timeout_ms: int, retries_max: int | None = None
    ) -> Any:
        if not self._telemetry.is_enabled():
            return Executor.call_chunk(self, requests, timeout_ms, retries_max)
        return self._call_chunk_in_span(requests, timeout_ms, retries_max)

    def _call_chunk_in_span(
        self, requests: Sequence[Request[Any]], timeout_ms: int, retries_max: int | None
    ) -> list[Any]:
        name = command_name(requests[0].args)
        with self._telemetry.trace_operation(name, batch_size=len(requests)) as errors:
            replies = super().call_chunk(requests, timeout_ms, retries_max)
            errors += [reply for reply in replies if isinstance(reply, Exception)]
            return replies

    def execute_parts(self, parts: Sequence[Part], timeout_ms: int) -> list[Any]:
        if not parts or not self._telemetry.is_enabled():
            return super().execute_parts(parts, timeout_ms)
        # The caller sees a single command, however many nodes it is split across.
        with self._telemetry.trace_operation(command_name(parts[0].request.args)) as errors:
            replies = super().execute_parts(parts, timeout_ms)
            errors += [reply for reply in replies if isinstance(reply, Exception)]
            return replies

    def run_pipeline(self, batch: Batch) -> None:
        if not self._telemetry.is_enabled():
            return super().run_pipeline(batch)
        with self._telemetry.trace_operation("PIPELINE", batch_size=len(batch)) as errors:
            super().run_pipeline(batch)
            errors += batch.errors

    def observe_transaction(self) -> AbstractContextManager[Any]:
        is_enabled = self._telemetry.is_enabled()
        return self._telemetry.trace_operation("MULTI") if is_enabled else super().observe_transaction()

    def observe_commands(
        self, commands: Sequence[Sequence[Argument]]
    ) -> AbstractContextManager[list[Exception]]:
        if not self._telemetry.is_enabled():
            return super().observe_commands(commands)
        return self._telemetry.trace_operation(command_name(commands[-1]))


def make_executor(seeds: tuple[Address, ...], options: ClientOptions) -> Executor:
    """Create the executor for the blocking client, instrumented if OpenTelemetry is installed."""
    telemetry = Telemetry.create_if_available(seeds, options.database)
    if telemetry is None:
        return Executor(seeds, options)
    return ObservedExecutor(seeds, options, telemetry)
