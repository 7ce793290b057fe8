"""Starts a tracing agent for `web_sites.py`. No agent exports data, fetches settings or probes a cloud."""
# mypy: disable-error-code="import-not-found, import-untyped, unused-ignore"

import importlib
import os
import sys


def start(agent, driver):
    """Instrument the process before it imports its driver. Return a wrapper for its WSGI application."""
    return globals()[f"_start_{agent}"](driver) or (lambda application: application)


def takes_part(agent, function):
    """Return whether the agent's code runs during a call."""
    modules = set()
    sys.setprofile(lambda frame, _event, _arg: modules.add(frame.f_globals.get("__name__", "")))
    try:
        function()
    finally:
        sys.setprofile(None)
    return any(one.startswith(agent) for one in modules)


def _start_ddtrace(_driver):
    features = (
        *("TRACE", "INSTRUMENTATION_TELEMETRY", "REMOTE_CONFIGURATION", "CRASHTRACKING", "RUNTIME_METRICS"),
        *("TRACE_STATS_COMPUTATION", "SYMBOL_DATABASE_UPLOAD", "CODE_ORIGIN_FOR_SPANS"),
    )
    os.environ.update({f"DD_{name}_ENABLED": "false" for name in features})
    os.environ["DD_TRACE_AGENT_URL"] = f"unix://{os.environ['HOME']}/no-agent"  # the test's own directory
    import ddtrace

    ddtrace.patch(psycopg=True, django=True, sqlalchemy=True, futures=True)


def _start_newrelic(_driver):
    os.environ.update(NEW_RELIC_DEVELOPER_MODE="true", NEW_RELIC_ENABLED="true")  # with a fake collector
    import newrelic.agent

    utilization = newrelic.agent.global_settings().utilization
    for name in [one for one in vars(utilization) if one.startswith("detect_")]:
        setattr(utilization, name, False)
    newrelic.agent.initialize()
    newrelic.agent.register_application(timeout=60)


def _start_elasticapm(_driver):
    import elasticapm

    client = elasticapm.Client(
        service_name="site",
        disable_send=True,
        central_config=False,
        cloud_provider="none",
        metrics_interval="0s",
        transport_class="elasticapm.transport.base.Transport",  # it has no HTTP client
    )
    elasticapm.instrument()

    def in_transactions(application):
        def respond(environ, start_response):
            client.begin_transaction("request")
            try:
                return application(environ, start_response)
            finally:
                client.end_transaction("page")

        return respond

    return in_transactions


def _start_sentry_sdk(_driver):
    import sentry_sdk

    class Discarding(sentry_sdk.Transport):  # type: ignore[misc]
        def capture_envelope(self, envelope):
            """Drop the data."""

    sentry_sdk.init(dsn="", transport=Discarding, traces_sample_rate=1, spotlight=False)


def _start_opentelemetry(driver):
    from opentelemetry import trace
    from opentelemetry.sdk.resources import Resource
    from opentelemetry.sdk.trace import TracerProvider

    trace.set_tracer_provider(TracerProvider(resource=Resource({})))
    for name in (driver, "threading"):
        module = importlib.import_module(f"opentelemetry.instrumentation.{name}")
        getattr(module, f"{name.capitalize()}Instrumentor")().instrument(skip_dep_check=True)
