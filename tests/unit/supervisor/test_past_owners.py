"""`status` output about past failovers and blocked writes, and related warnings from `up`."""

import attrs
from unit.supervisor.test_table import PRIMARY, REPLICA

from pycluster.files.history import FailoverRecord
from pycluster.runtime import clock
from pycluster.supervisor.commands.status import status_text
from pycluster.supervisor.diagnostics.history import with_history
from pycluster.supervisor.diagnostics.hosts import multi_host_warnings
from pycluster.supervisor.hints import ack_warnings
from pycluster.supervisor.provisioning.host_options import HostOptions
from pycluster.supervisor.provisioning.up_options import UpOptions
from pycluster.supervisor.report.report import SERVING, ClusterReport, ProcessReport, WaitReport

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


def _text(*passages: FailoverRecord, waits: tuple[WaitReport, ...] = ()) -> str:
    report = ClusterReport(
        cluster_id="a" * 40,
        directory="/data",
        host="127.0.0.1",
        port=7000,
        supervisor_pid=1,
        bus=ProcessReport(pid=2, state=SERVING),
        nodes=with_history([PRIMARY, REPLICA], passages),
        waits=waits,
    )
    return status_text(report, up="pycluster up")


def test_who_took_over_is_shown_with_the_reason_and_the_command_of_the_death() -> None:
    took_over = attrs.evolve(
        STARTED,
        unix_ms=clock.unix_ms() - 7_530_000,
        reason="exited",
        before="7001",
        after="7000",
        command="debug",
    )
    text = _text(STARTED, took_over)
    assert "2h 5m (7001 exited)" in text
    assert "7001 died in the command DEBUG at " in text


def test_a_loss_is_mentioned_for_a_day_whoever_leads_since() -> None:
    lost = attrs.evolve(STARTED, unix_ms=clock.unix_ms(), reason="hung", before="7001", lost_bytes=11_231)
    handed = attrs.evolve(lost, reason="handed over", after="7000", lost_bytes=0)
    assert "7000 lacks 11231 B of writes that were lost" in _text(STARTED, lost, handed)
    assert "lost" not in _text(STARTED, attrs.evolve(lost, unix_ms=lost.unix_ms - 25 * 3_600_000), handed)
    assert "lost" not in _text(STARTED, handed)


def test_who_took_over_between_hosts_is_named_as_in_the_table() -> None:
    leader = attrs.evolve(PRIMARY, node_id="e" * 40)
    took_over = attrs.evolve(
        STARTED,
        reason="not heard",
        before="7000",
        after="7000",
        before_id="f" * 40,
        after_id=leader.node_id,
        before_at="10.0.0.2:7000",
        after_at="10.0.0.1:7000",
    )
    (node,) = with_history([leader], [took_over])
    assert node.leads_because == "10.0.0.2:7000 not heard"


def test_what_a_node_with_the_same_port_has_led_before_is_not_this_ones() -> None:
    leader = attrs.evolve(PRIMARY, plain_port=11211)
    old, own = (attrs.evolve(STARTED, after=leader.name, slots=f"port {port}") for port in (11212, 11211))
    assert [node.leads_since_unix_ms for node in with_history([leader], [old])] == [None]
    assert [node.leads_since_unix_ms for node in with_history([leader], [old, own])] == [own.unix_ms]


def test_a_cluster_in_which_nobody_took_over_has_nothing_to_say_of_its_past() -> None:
    assert "leads since" not in _text(attrs.evolve(STARTED, after="7000"))


def test_shards_without_an_owner_say_what_they_wait_for() -> None:
    text = _text(waits=(WaitReport(slots="0-5460", waits_for="the offsets of 7003"),))
    assert text.endswith("slots 0-5460 cannot be written to: waiting for the offsets of 7003")


def test_writes_that_need_every_replica_are_mentioned() -> None:
    settings = {"consistency": "acknowledged"}
    (note,) = ack_warnings(UpOptions(nodes=6, replicas=1, settings=settings).new_config(), 1)
    assert note.startswith("each write needs its replica: writes fail with NOACK while a replica is down")
    assert ack_warnings(UpOptions(nodes=6, replicas=2, settings=settings).new_config(), 2) == []
    assert ack_warnings(UpOptions(nodes=6, replicas=1).new_config(), 1) == []


def test_replicas_on_other_hosts_count_for_writes_that_need_them() -> None:
    hosts = HostOptions(bus_port=17000)
    settings = {"consistency": "acknowledged"}
    config = UpOptions(nodes=3, replicas=0, settings=settings, hosts=hosts).new_config()
    assert "until further hosts have joined" in ack_warnings(config, 0)[0]
    assert "writes fail with NOACK while a replica is down" in ack_warnings(config, 1)[0]
    assert ack_warnings(config, 2) == []


def test_a_node_timeout_that_is_too_short_between_hosts_is_said_to_count_as_more() -> None:
    settings = {"cluster-node-timeout": "300"}
    alone = UpOptions(nodes=3, replicas=0, settings=settings).new_config()
    assert multi_host_warnings(alone) == []
    (note,) = multi_host_warnings(attrs.evolve(alone, bus_port=17000, announce_host="10.0.0.1"))
    assert note.startswith("cluster-node-timeout 300 counts as 1000 here")


def test_a_host_that_no_other_machine_reaches_is_told_so() -> None:
    alone = UpOptions(nodes=3, replicas=0).new_config()
    assert multi_host_warnings(alone) == []
    (note,) = multi_host_warnings(attrs.evolve(alone, bus_port=17000))
    assert note == "hosts on other machines cannot reach 127.0.0.1: --bind names another address"
