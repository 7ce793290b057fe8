"""The dashboard and alert rules in `deploy/grafana/`, tested with a real Prometheus."""

import json
import shutil
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import redis
import yaml
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range

pytestmark = pytest.mark.extended

FOLDER = Path(__file__).parents[2] / "deploy" / "grafana"
RULES = FOLDER / "alerts.yml"


def program(name: str) -> str:
    path = shutil.which(name)
    if path is None:
        pytest.skip(f"{name} is missing (Debian: apt install prometheus)")
    return path


@pytest.fixture
def query(command_line: CommandLine, tmp_path: Path) -> Iterator[Callable[[str], list[Any]]]:
    """A function that queries a Prometheus server which scrapes a primary and its replica."""
    prometheus = program("prometheus")
    port = find_free_port_range(5)
    metrics_port, web_port = port + 2, port + 3
    command_line.succeed(
        *("up", "--detach", "--nodes", "2", "--port", str(port), "--metrics-port", str(metrics_port)),
        *("--cache-port", str(port + 4)),
    )
    targets = [{"targets": [f"127.0.0.1:{metrics_port}"]}]
    config = {
        "global": {"scrape_interval": "500ms", "evaluation_interval": "1s"},
        "rule_files": [str(RULES)],
        "scrape_configs": [{"job_name": "pycluster", "honor_labels": True, "static_configs": targets}],
    }
    (tmp_path / "prometheus.yml").write_text(yaml.safe_dump(config))
    args = [
        prometheus,
        f"--config.file={tmp_path / 'prometheus.yml'}",
        f"--storage.tsdb.path={tmp_path / 'tsdb'}",
    ]
    with (tmp_path / "prometheus.log").open("w") as log:
        server = subprocess.Popen(
            [*args, f"--web.listen-address=127.0.0.1:{web_port}"], stderr=log, stdout=log
        )

    def run_query(expression: str) -> list[Any]:
        args = urllib.parse.urlencode({"query": expression})
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{web_port}/api/v1/query?{args}") as response:
                found: list[Any] = json.load(response)["data"]["result"]
                return found
        except urllib.error.HTTPError as exc:
            if exc.code == 503:
                # Prometheus is still loading its storage.
                return []
            raise AssertionError(f"{expression}: {exc.read().decode()}") from exc
        except urllib.error.URLError:
            # Prometheus is not listening yet.
            return []

    yield run_query
    server.terminate()
    server.wait()


def test_every_dashboard_query_returns_data(
    query: Callable[[str], list[Any]], command_line: CommandLine
) -> None:
    dashboard = json.loads((FOLDER / "pycluster.json").read_text())
    expressions = [target["expr"] for panel in dashboard["panels"] for target in panel["targets"]]
    assert len(expressions) > 15
    with redis.Redis(port=command_line.config.port) as client:
        client.set("key", 1)
        client.get("key")
        wait_until(lambda: len(query("redis_up == 1")) == 2, "the first scrape")
        for expression in expressions:
            expanded = expression.replace("$__rate_interval", "10s").replace("$instance", ".*")
            wait_until(lambda expanded=expanded: query(expanded) != [], f"data for {expanded}")  # type: ignore[misc]
    # A scrape that exceeds its timeout of 500 ms makes an alert pending until the next evaluation.
    wait_until(lambda: query("ALERTS") == [], "no alerts")


FAULTS = {
    "PyclusterNodeDown": ('redis_up{instance="a"}', "0x10"),
    "PyclusterHostDown": ('pycluster_host_up{instance="a",host_id="b",address="b:17000"}', "1 0x9"),
    "PyclusterZoneLossNotTolerated": ('pycluster_zone_loss_tolerated{instance="a",zone="b"}', "1 0x9"),
    "PyclusterNoQuorum": ('pycluster_has_quorum{instance="a"}', "1 0x9"),
    "PyclusterDataNotWritable": ('pycluster_waits{data="slots 0-5460",waits_for="7000"}', "1x10"),
    "PyclusterSlotsNotServed": ('redis_cluster_slots_ok{instance="a"}', "10922x10"),
    "PyclusterClientsAffected": ('pycluster_findings{kind="client-limit",where="7000"}', "1x10"),
    "PyclusterBusDown": ('pycluster_bus_up{instance="a"}', "0x10"),
    "PyclusterSupervisorDown": ('pycluster_supervisor_up{instance="a"}', "0x10"),
    "PyclusterProxyDown": ('pycluster_proxy_up{instance="a"}', "0x10"),
    "PyclusterReplicaBehind": ('pycluster_replica_lag_seconds{instance="a",replica="b"}', "60x10"),
    "PyclusterFollowerDown": ('pycluster_followers{database="shop"}', "2 0x9"),
    "PyclusterPublicationBreaksUpdates": ('pycluster_follower_failing_table{table="public.a"}', "1x10"),
    "PyclusterManyFailovers": ('pycluster_failovers_total{reason="exited"}', "0+2x10"),
    "PyclusterWritesLost": ('pycluster_lost_bytes_total{instance="a"}', "0x4 11231x5"),
    "PyclusterLossUnknown": ('pycluster_unknown_losses_total{instance="a"}', "0x4 1x5"),
    "PyclusterDiskFails": ('redis_aof_last_write_status{instance="a"}', "0x10"),
    "PyclusterDiskStalls": ('pycluster_write_stall_seconds{instance="a"}', "0x9 6"),
    "PyclusterDiskSlow": ('pycluster_disk_latency_seconds{instance="a"}', "1.5x10"),
    "PyclusterCpuThrottled": ('pycluster_cpu_delay_ratio{instance="a"}', "0.9x10"),
    "PyclusterCertificateExpires": ('redis_tls_ca_cert_expires_in_seconds{instance="a"}', "3600x10"),
}


def scenario(series: dict[str, str], *alerts: str) -> dict[str, Any]:
    """Return a promtool test that expects exactly these alerts to fire after ten minutes of these series."""
    expected = [{"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in alerts]
    expression = 'count by (alertname) (ALERTS{alertstate="firing"})' if alerts else "ALERTS"
    return {
        "interval": "1m",
        "input_series": [{"series": name, "values": values} for name, values in series.items()],
        "promql_expr_test": [{"expr": expression, "eval_time": "10m", "exp_samples": expected}],
    }


def check_rules(folder: Path, *tests: dict[str, Any]) -> None:
    file = folder / "tests.yml"
    file.write_text(yaml.safe_dump({"rule_files": [str(RULES)], "evaluation_interval": "1m", "tests": tests}))
    args = [program("promtool"), "test", "rules", str(file)]
    done = subprocess.run(args, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_alerts_fire_only_for_their_faults(tmp_path: Path) -> None:
    healthy = {
        "redis_up": 1,
        "redis_cluster_slots_ok": 16384,
        "pycluster_bus_up": 1,
        "pycluster_supervisor_up": 1,
        "pycluster_proxy_up": 1,
        "pycluster_host_up": 1,
        "pycluster_has_quorum": 1,
        "pycluster_zone_loss_tolerated": 1,
        "pycluster_lost_bytes_total": 11231,
        "redis_aof_last_write_status": 1,
    }
    check_rules(
        tmp_path,
        scenario({name: f"{value}x10" for name, value in healthy.items()}),
        *(scenario({series: values}, alert) for alert, (series, values) in FAULTS.items()),
    )


def test_refused_writes_fire_an_alert_but_the_warning_before_them_does_not(tmp_path: Path) -> None:
    warning = {'pycluster_findings{kind="trouble",where="7000"}': "1x10"}
    refusal = warning | {'pycluster_faults{kind="trouble",where="7000"}': "1x10"}
    check_rules(tmp_path, scenario(warning), scenario(refusal, "PyclusterClientsAffected"))


def test_scrape_failure_alert_fires_only_for_pycluster_targets(tmp_path: Path) -> None:
    lost = {'up{job="any",instance="a"}': "1 0x9", 'pycluster_info{job="any",instance="a"}': "1 stale"}
    unrelated = {'up{job="any",instance="b"}': "1 0x9", 'pycluster_info{job="any",instance="a"}': "1x10"}
    check_rules(tmp_path, scenario(lost, "PyclusterScrapeFails"), scenario(unrelated))


def test_follower_alerts_tell_a_lagging_follower_from_a_dead_one(tmp_path: Path) -> None:
    def database(followers: int, lag: str) -> dict[str, str]:
        return {
            'pycluster_followers{database="shop"}': f"{followers}x10",
            'pycluster_follower_lag_seconds{database="shop"}': lag,
        }

    check_rules(
        tmp_path,
        scenario(database(2, "0.2x10")),
        scenario(database(1, "30x10"), "PyclusterFollowerBehind"),
        scenario(database(0, "0+60x10"), "PyclusterFollowerDown"),
    )


def test_delay_alerts_ignore_a_busy_machine(tmp_path: Path) -> None:
    busy = {
        'pycluster_cpu_delay_ratio{job="j",instance="a"}': "0.7x10",
        'pycluster_disk_latency_seconds{job="j",instance="a"}': "0.5x4 3 0.5x4",
        'pycluster_write_stall_seconds{job="j",instance="a"}': "0.5x10",
    }
    quota = {'pycluster_findings{job="j",kind="cpu-quota",where="CPU"}': "1x10"}
    check_rules(
        tmp_path,
        scenario(busy),
        scenario(busy | quota, "PyclusterCpuThrottled"),
        scenario({'pycluster_state_write_seconds{instance="a"}': "1.5x10"}, "PyclusterDiskSlow"),
    )


def test_coordination_alert_fires_only_near_a_limit(tmp_path: Path) -> None:
    def usage(used: int, limit: int) -> dict[str, str]:
        return {
            'pycluster_coordination_used_bytes{instance="a"}': f"{used}x10",
            'pycluster_coordination_max_bytes{instance="a"}': f"{limit}x10",
        }

    full = scenario(usage(95, 100), "PyclusterCoordinationMemoryFull")
    check_rules(tmp_path, full, scenario(usage(50, 100)), scenario(usage(95, 0)))


def test_memory_alert_fires_only_for_a_full_primary_that_cannot_evict(tmp_path: Path) -> None:
    def full(role: str, policy: str, evicted: str = "0x10", used: int = 99) -> dict[str, str]:
        return {
            'redis_memory_used_bytes{instance="a"}': f"{used}x10",
            'redis_memory_max_bytes{instance="a"}': "100x10",
            'redis_evicted_keys_total{instance="a"}': evicted,
            f'redis_instance_info{{instance="a",role="{role}",maxmemory_policy="{policy}"}}': "1x10",
        }

    check_rules(
        tmp_path,
        scenario(full("master", "noeviction"), "PyclusterMemoryFull"),
        scenario(full("master", "noeviction", used=91), "PyclusterMemoryFull"),
        scenario(full("master", "noeviction", used=89)),
        scenario(full("master", "volatile-lru"), "PyclusterMemoryFull"),
        scenario(full("master", "volatile-lru", evicted="0+5x10")),
        scenario(full("master", "allkeys-lru")),
        scenario(full("slave", "allkeys-lru")),
        scenario(full("slave", "volatile-lru")),
    )
