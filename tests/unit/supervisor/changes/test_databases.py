"""Per-database statistics of a node, and command rates between samples."""

import attrs
import pytest
from unit.supervisor.planning import OWN_HOST, TWO_HOSTS, observation

from pycluster.cli.commands.status import describe_database
from pycluster.runtime import clock
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.planner import make_plan
from pycluster.supervisor.monitoring.meters import SAMPLES_MAX, CommandRateMeter
from pycluster.supervisor.monitoring.node_info import DatabaseState, NodeInfo


def test_databases_are_parsed_with_or_without_keys() -> None:
    fields = {"db0": "keys=3,expires=1,avg_ttl=0", "db0_commands": "70", "db15_commands": "4", "dbx": "?"}
    assert NodeInfo(info=fields).databases == {
        0: DatabaseState(keys_count=3, expires_count=1, commands_count=70),
        15: DatabaseState(commands_count=4),
    }


def test_command_rate_is_measured_since_previous_sample(monkeypatch: pytest.MonkeyPatch) -> None:
    now_ms = 100_000
    monkeypatch.setattr(clock, "monotonic_ms", lambda: now_ms)
    meter = CommandRateMeter()
    [first] = meter.read("a", {0: DatabaseState(keys_count=1, commands_count=500)}, uptime_s=50)
    assert first.commands_per_s == 10
    now_ms += 2_000
    [second] = meter.read("a", {0: DatabaseState(keys_count=1, commands_count=900)}, uptime_s=52)
    assert describe_database(6379, second) == "port 6379, database 0: 1 key, 200 commands/s"
    # A new incarnation of the node counts from zero again.
    [other] = meter.read("b", {0: DatabaseState(commands_count=10)}, uptime_s=1)
    assert other.commands_per_s == 10


def test_command_rate_meter_forgets_replaced_processes() -> None:
    meter = CommandRateMeter()
    for number in range(2 * SAMPLES_MAX):
        for process in ("running", str(number)):
            meter.read(process, {}, uptime_s=1)
    assert (len(meter._previous), "running" in meter._previous) == (SAMPLES_MAX, True)


def test_start_keeps_its_databases_until_a_lower_count_is_committed() -> None:
    config = attrs.evolve(UpOptions(settings={"cluster-databases": "16"}).new_config(), bus_port=17000)
    seen = observation(config, cluster_map=TWO_HOSTS, host_id=OWN_HOST)
    plan = make_plan(UpOptions(settings={"cluster-databases": "4"}), seen)
    assert plan.config.settings["cluster-databases"] == "16"
    assert [each.value for each in plan.record.pending_ports.values()] == ["4"]
