"""Injected or malformed INFO fields do not crash `status`, `doctor`, `top`, `/metrics` or the console."""

import contextlib
import json

import pytest
from prometheus_client.parser import text_string_to_metric_families
from unit.supervisor.samples import run_query, sample_of

from pycluster.client.commands import info as client_info
from pycluster.runtime.parsing.info import parse_info_fields
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.metrics.console.timeline import Timeline, point_between
from pycluster.supervisor.metrics.exposition import MetricsPage
from pycluster.supervisor.metrics.node_samples import add_node_metrics
from pycluster.supervisor.metrics.stats.overview import build_overview
from pycluster.supervisor.monitoring.connections.exchange import ProbeError
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.queries import STATUS_QUERY

CONFIG = ClusterConfig.new(host="127.0.0.1", port=7000, nodes=1, replicas=0, settings={}, log_format="text")
END = ",port=7001,state=online,offset=5,lag=0,type=replica"
FIELDS = {
    "node_id": "a" * 40,
    "uptime_in_seconds": "10",
    "connected_clients": "1",
    "maxclients": "10",
    "used_memory": "1000",
    "maxmemory": "2000",
    "keyspace_hits": "1",
    "total_commands_processed": "1",
    "role": "master",
    "master_link_problem_since_seconds": "0",
    "connected_slaves": "2",
    "slave0": f"ip=::1{END}",
    "slave0_behind": "seconds=9,bytes=1",
    "slave1": f"ip=replica.example{END}",
    "slave1_behind": "seconds=9,bytes=1",
    "master_repl_offset": "6",
    "advice_hit_rate": "50.0",
    "cmdstat_get": "calls=1,usec=1,rejected_calls=0,failed_calls=0",
    "latency_percentiles_usec_get": "p50=1.0",
    "errorstat_ERR": "count=1",
    "last_oom_error": "age=1,maxmemory=2000,dataset=900",
    "last_rejected_connection": "age=1",
    "min_slaves_to_write": "1",
    "cluster_enabled": "1",
    "db0": "keys=1,expires=0,avg_ttl=0",
}
MALFORMED = ["", "x", "nan", "inf", "-1", "1e300", "9" * 18, "9" * 400, "\u0663", "1_0", "a=b=c"]
MALFORMED += ["calls=x,usec=1,rejected_calls=,failed_calls=0", 'p"=x', "1\r\ncluster_a b{:1"]


def text_of(fields):
    return "".join(f"{name}:{value}\r\n" for name, value in fields.items())


@pytest.mark.parametrize("replica", ["slave0", "slave1"])
@pytest.mark.parametrize(
    "address",
    [
        "x\r\nmaxmemory:many\r\nloading:1\r\nx:",
        "x\nrole:slave\n",
        "x\n\n# Server\nconnected_slaves:999999999999",
        "x,offset=many",
        "\x1b[2J",
    ],
)
def test_replica_address_cannot_inject_fields(replica, address):
    injected = parse_info_fields(text_of({**FIELDS, replica: f"ip={address}{END}"}))
    assert injected == {name: value for name, value in FIELDS.items() if not name.startswith(replica)}


def test_client_ignores_injected_fields():
    fields = client_info.parse(text_of({**FIELDS, "slave1": f"ip=x\r\ninjected:1\r\nx:{END}"}))
    assert "injected" not in fields


def test_section_headers_and_blank_lines_are_not_fields():
    assert parse_info_fields("# Server\r\na:1\r\n\r\n# Keyspace\r\n") == {"a": "1"}


def test_forged_field_terminator_cannot_inject_info_fields():
    injected = parse_info_fields(text_of({**FIELDS, "slave1": f"ip=x{END}\r\nloading:1\r\nslave1:ip=x{END}"}))
    assert injected == {**FIELDS, "slave1": f"ip=x{END}"}


@pytest.mark.parametrize("replica", [FIELDS["slave0"], "ip=10.0.0.1,port=1,state=online,offset=5,lag=0"])
def test_well_formed_fields_are_unchanged(replica):
    fields = {**FIELDS, "slave0": replica, "slave1": replica}
    assert parse_info_fields(text_of(fields)) == fields


@pytest.mark.parametrize("field", FIELDS)
def test_malformed_field_does_not_crash_any_info_parser(field):
    for value in MALFORMED:
        info = text_of({**FIELDS, field: value})
        with contextlib.suppress(ProbeError):
            run_query(STATUS_QUERY, info, is_plain=True)

        stats = NodeInfo(info=parse_info_fields(info))
        now = sample_of(CONFIG, stats)
        summary, timeline = build_overview({}, now, 1), Timeline()
        assert summary.render_lines([], width=100, height=20)
        timeline.add(point_between({}, now, 1, unix_s=1))
        json.dumps([summary.to_plain(), timeline.to_plain()], allow_nan=False)

        page = MetricsPage()
        add_node_metrics(page.series(instance="h:7000"), stats)
        assert page.encode().isascii() or field == "role"
        assert list(text_string_to_metric_families(page.encode().decode()))
