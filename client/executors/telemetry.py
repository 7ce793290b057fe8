"""OpenTelemetry spans and metrics, following the semantic conventions for database clients."""

import contextlib
import functools
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

import attrs

from pycluster.client.address import Address
from pycluster.client.errors import PipelineError, ResponseError
from pycluster.client.events import Event, Redirected, Retried, StaleHit
from pycluster.client.forks import defer_forks
from pycluster.client.options import ClientOptions

if TYPE_CHECKING:
    from opentelemetry.metrics import Counter, Histogram, Meter, MeterProvider
    from opentelemetry.trace import Tracer, TracerProvider

INSTRUMENTATION_SCOPE: Final = "pycluster.client"
DURATION_BUCKETS_S: Final = (0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10)
"""The histogram bucket boundaries that the semantic conventions recommend."""


@attrs.define
class Telemetry:
    """The OpenTelemetry instruments of one client.

    Attributes:
        tracer: Creates spans.
        durations: Histogram of command durations, in seconds.
        events: Counter of redirects, retries and reconnects.
        stale_hits: Counter of the stale hits that caches have found.
        target: Attributes that identify the database.
    """

    tracer: Tracer
    durations: Histogram
    events: Counter
    stale_hits: Counter
    target: Mapping[str, Any]
    _check_count: int = 0
    _has_provider: bool = False

    @classmethod
    @defer_forks()
    def create_if_available(cls, seeds: Sequence[Address], database: int) -> Telemetry | None:
        """Create the instruments, or return None if OpenTelemetry is not installed."""
        try:
            from opentelemetry import metrics, trace
        except ImportError:
            return None
        return cls(
            *_instruments(trace.get_tracer_provider(), metrics.get_meter_provider()),
            {
                "db.system.name": "redis",
                "db.namespace": str(database),
                **({"server.address": seeds[0].host, "server.port": seeds[0].port} if seeds else {}),
            },
        )

    def is_enabled(self) -> bool:
        """Return whether the application has configured a tracer or meter provider.

        Until a provider is configured, instrumentation costs almost nothing. The check costs a tenth of a
        command's latency, so it runs only once every 256 commands.
        """
        self._check_count += 1
        if not self._has_provider and self._check_count & 0xFF == 1:
            from opentelemetry import metrics, trace

            with defer_forks():  # OpenTelemetry may import a provider that the environment names
                providers = (trace.get_tracer_provider(), metrics.get_meter_provider())
            self._has_provider = any("Proxy" not in type(provider).__name__ for provider in providers)
        return self._has_provider

    @contextlib.contextmanager
    def trace_operation(self, name: str, *, batch_size: int = 1) -> Iterator[list[Exception]]:
        """Trace one command, or a pipeline of ``batch_size`` commands.

        If an error is returned rather than raised, append it to the yielded list.
        """
        from opentelemetry.trace import SpanKind, StatusCode

        attributes: dict[str, Any] = {**self.target, "db.operation.name": name}
        start_s = time.perf_counter()
        span_attributes = (
            attributes if batch_size < 2 else {**attributes, "db.operation.batch.size": batch_size}
        )
        errors: list[Exception] = []
        try:
            with self.tracer.start_as_current_span(
                name, kind=SpanKind.CLIENT, attributes=span_attributes
            ) as span:
                try:
                    yield errors
                except Exception as exc:
                    errors.insert(0, exc)
                    raise
                finally:
                    if errors:
                        error_attributes = _error_attributes(errors[0])
                        attributes |= error_attributes
                        span.set_attributes(error_attributes)
                        span.set_status(StatusCode.ERROR, str(errors[0]))
        finally:
            self.durations.record(time.perf_counter() - start_s, attributes)

    def record_event(self, event: Event) -> None:
        """Count an event and add it to the current command's span."""
        from opentelemetry import trace

        kind = type(event).__name__.lower()
        if isinstance(event, StaleHit):
            self.stale_hits.add(1, {"code.function.name": event.function})
        else:
            self.events.add(1, {"event": kind})
        trace.get_current_span().add_event(kind, _event_attributes(event))


@functools.lru_cache(maxsize=1)
def _instruments(
    tracer_provider: TracerProvider, meter_provider: MeterProvider
) -> tuple[Tracer, Histogram, Counter, Counter]:
    """Create the instruments that all clients share, because a provider never frees a meter."""
    meter = meter_provider.get_meter(INSTRUMENTATION_SCOPE)
    return (
        tracer_provider.get_tracer(INSTRUMENTATION_SCOPE),
        _duration_histogram(meter),
        meter.create_counter("pycluster.client.events", "{event}", "Redirects, retries and reconnects."),
        meter.create_counter("pycluster.cache.stale_hits", "{hit}", "Verified hits that were stale."),
    )


def _duration_histogram(meter: Meter) -> Histogram:
    name, description = "db.client.operation.duration", "Duration of database client operations."
    try:
        return meter.create_histogram(
            name, "s", description, explicit_bucket_boundaries_advisory=DURATION_BUCKETS_S
        )
    except TypeError:  # before OpenTelemetry 1.30, only the application can set bucket boundaries
        return meter.create_histogram(name, "s", description)


def _error_attributes(exc: Exception) -> dict[str, str]:
    cause = exc.error if isinstance(exc, PipelineError) else exc
    error_attributes = {"error.type": type(cause).__name__}
    if isinstance(cause, ResponseError):
        error_attributes["db.response.status_code"] = cause.code
    return error_attributes


def _event_attributes(event: Event) -> dict[str, Any]:
    if isinstance(event, Redirected):
        return {"slot": event.slot, "source": str(event.source), "target": str(event.target)}
    if isinstance(event, StaleHit):
        return {"code.function.name": event.function}  # spans record no keys
    if isinstance(event, Retried):
        return {
            "node": str(event.address),
            "error.type": type(event.error).__name__,
            "delay_ms": event.delay_ms,
        }
    return {"node": str(event.address)}


def with_telemetry_listener(options: ClientOptions, telemetry: Telemetry) -> ClientOptions:
    """Return a copy of ``options`` whose ``on_event`` callback also reports to ``telemetry``."""
    listener: Callable[[Event], Any] | None = options.on_event

    def on_event(event: Event) -> None:
        telemetry.record_event(event)
        if listener is not None:
            listener(event)

    return attrs.evolve(options, on_event=on_event)
