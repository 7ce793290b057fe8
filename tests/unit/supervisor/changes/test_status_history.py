"""`status` output about past failovers and blocked writes, and related warnings from `up`."""

import attrs
from unit.supervisor.monitoring.test_table import PRIMARY, REPLICA

from pycluster.cli.commands.status import status_text
from pycluster.cluster.history.record import FailoverRecord
from pycluster.runtime import clock
from pycluster.supervisor.changes.options.host_options import HostOptions
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.diagnostics.history import with_history
from pycluster.supervisor.diagnostics.hosts import multi_host_warnings
from pycluster.supervisor.hints import ack_replicas_warnings
from pycluster.supervisor.monitoring.report.report import (
    SERVING,
    ClusterReport,
    ProcessReport,
    UnavailableShardReport,
)

STARTED = FailoverRecord(
    unix_ms=1_000,
    slots="0-16383",
    reason="started",
    before=None,
    after="7001",
    offsets={},
    decided_ms=1,
    counted_ms=2,
)


def _text(*records: FailoverRecord, waits: tuple[UnavailableShardReport, ...] = ()) -> str:
    report = ClusterReport(
        cluster_id="a" * 40,
        directory="/data",
        host="127.0.0.1",
        port=7000,
        supervisor_pid=1,
        bus=ProcessReport(pid=2, state=SERVING),
        nodes=with_history([PRIMARY, REPLICA], records),
        waits=waits,
    )
    return status_text(report, up="pycluster up")


def test_failover_is_shown_with_reason_and_crashing_command() -> None:
    failover = attrs.evolve(
        STARTED,
        unix_ms=clock.unix_ms() - 7_530_000,
        reason="exited",
        before="7001",
        after="7000",
        command="debug",
    )
    text = _text(STARTED, failover)
    assert "2h 5m (7001 exited)" in text
    assert "7001 crashed while executing DEBUG at " in text


def test_lost_writes_are_reported_for_a_day_despite_later_switchover() -> None:
    lost = attrs.evolve(STARTED, unix_ms=clock.unix_ms(), reason="hung", before="7001", lost_bytes=11_231)
    switchover = attrs.evolve(lost, reason="handed over", after="7000", lost_bytes=0)
    assert "7000 is missing 11231 B of writes that were lost" in _text(STARTED, lost, switchover)
    assert "lost" not in _text(STARTED, attrs.evolve(lost, unix_ms=lost.unix_ms - 25 * 3_600_000), switchover)
    assert "lost" not in _text(STARTED, switchover)


def test_failover_with_an_unknown_loss_is_reported() -> None:
    unknown = attrs.evolve(STARTED, unix_ms=clock.unix_ms(), reason="not heard", before="7001", after="7000")
    assert "7000 may be missing writes after 1 failover whose loss is unknown" in _text(STARTED, unknown)
    known = attrs.evolve(unknown, reason="exited", before="7000", lost_bytes=7)
    assert "7000 is missing 7 B of writes that were lost in failovers, and may be" in _text(unknown, known)
    assert "missing" not in _text(attrs.evolve(STARTED, unix_ms=unknown.unix_ms, after="7000"))


def test_cross_host_failover_names_old_primary_by_address() -> None:
    primary = attrs.evolve(PRIMARY, node_id="e" * 40)
    failover = attrs.evolve(
        STARTED,
        reason="not heard",
        before="7000",
        after="7000",
        before_id="f" * 40,
        after_id=primary.node_id,
        before_at="10.0.0.2:7000",
        after_at="10.0.0.1:7000",
    )
    (node,) = with_history([primary], [failover])
    assert node.leads_because == "10.0.0.2:7000 not heard"


def test_history_from_another_shard_on_the_same_port_is_ignored() -> None:
    primary = attrs.evolve(PRIMARY, plain_port=11211)
    old, own = (attrs.evolve(STARTED, after=primary.name, slots=f"port {port}") for port in (11212, 11211))
    assert [node.leads_since_unix_ms for node in with_history([primary], [old])] == [None]
    assert [node.leads_since_unix_ms for node in with_history([primary], [old, own])] == [own.unix_ms]


def test_no_history_is_shown_without_a_failover() -> None:
    assert "primary since" not in _text(attrs.evolve(STARTED, after="7000"))


def test_shard_without_primary_shows_what_it_waits_for() -> None:
    text = _text(waits=(UnavailableShardReport(slots="0-5460", waits_for="the offsets of 7003"),))
    assert text.endswith("slots 0-5460 cannot accept writes: waiting for the offsets of 7003")


def test_requiring_acks_from_all_replicas_causes_warning() -> None:
    settings = {"consistency": "acknowledged"}
    (note,) = ack_replicas_warnings(UpOptions(nodes=6, replicas=1, settings=settings).new_config(), 1)
    assert note.startswith(
        "each write must be acknowledged by the only replica: writes fail with NOACK while a replica is down"
    )
    assert ack_replicas_warnings(UpOptions(nodes=6, replicas=2, settings=settings).new_config(), 2) == []
    assert ack_replicas_warnings(UpOptions(nodes=6, replicas=1).new_config(), 1) == []


def test_ack_warning_counts_replicas_on_other_hosts() -> None:
    hosts = HostOptions(bus_port=17000)
    settings = {"consistency": "acknowledged"}
    config = UpOptions(nodes=3, replicas=0, settings=settings, hosts=hosts).new_config()
    assert "until more hosts join" in ack_replicas_warnings(config, 0)[0]
    assert "writes fail with NOACK while a replica is down" in ack_replicas_warnings(config, 1)[0]
    assert ack_replicas_warnings(config, 2) == []


def test_low_node_timeout_in_multi_host_cluster_causes_warning() -> None:
    settings = {"cluster-node-timeout": "300"}
    single_host = UpOptions(nodes=3, replicas=0, settings=settings).new_config()
    assert multi_host_warnings(single_host) == []
    (note,) = multi_host_warnings(attrs.evolve(single_host, bus_port=17000, announce_host="10.0.0.1"))
    assert note.startswith("cluster-node-timeout 300 is raised to 1000")


def test_multi_host_cluster_on_loopback_causes_warning() -> None:
    single_host = UpOptions(nodes=3, replicas=0).new_config()
    assert multi_host_warnings(single_host) == []
    (note,) = multi_host_warnings(attrs.evolve(single_host, bus_port=17000))
    assert note == "other machines cannot reach 127.0.0.1: choose an external address with --bind"
