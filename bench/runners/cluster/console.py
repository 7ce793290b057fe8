"""Runner for the console's page size and time to first paint."""

import statistics

from pycluster.bench.browser import find_chromium, launch_browser
from pycluster.bench.definitions.kinds.cluster import ConsolePage
from pycluster.bench.runners.cluster.monitoring import http_connection, http_get, monitored_cluster
from pycluster.bench.runners.setup import Measurements, Setup


def measure_console_page(benchmark: ConsolePage, setup: Setup) -> Measurements:
    """Run one round with a fresh cluster and browser. The page size includes its inline CSS and JavaScript.

    Raises:
        BenchError: Chromium is not installed, or Chromium or the console failed.
    """
    program = find_chromium()
    with (
        monitored_cluster(setup.kind, nodes=benchmark.nodes, replicas=1) as cluster,
        launch_browser(program) as browser,
    ):
        with http_connection(cluster.console_port) as connection:
            page, data = http_get(connection, "/"), http_get(connection, "/data")
        url = f"http://127.0.0.1:{cluster.console_port}/"
        # The first page load includes the browser's startup time.
        first_ms = browser.first_paint_ms(url)
        paints_ms = [
            browser.first_paint_ms(url)
            for _ in range(benchmark.loads_quick if setup.quick else benchmark.loads)
        ]
    return {
        "page": len(page) / 1_000,
        "first contentful paint": statistics.median(paints_ms),
        "in a browser just started": first_ms,
        "data": len(data) / 1_000,
    }
