"""Cluster-wide settings: how the cluster map stores them and how the bus publishes them."""

import attrs
import pytest
import trio
import trio.testing
from unit.cluster.bus_clients import connect, next_of, running_bus
from unit.cluster.plans import planned_cluster_map

from pycluster.bus.spec import BusSpec
from pycluster.cluster.consensus.persistent_state import initial_state
from pycluster.cluster.consensus.recovery import state_without_lost_hosts
from pycluster.cluster.map.changes import AddHost, apply_changes
from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord
from pycluster.cluster.map.delta import apply_delta, compute_delta
from pycluster.cluster.map.setting_changes import SETTINGS_CONFLICT_ERROR, ChangeSettings
from pycluster.cluster.map.setting_limits import SETTINGS_BYTES_MAX
from pycluster.cluster.messages.local import (
    BusStatusRequest,
    encode,
)
from pycluster.cluster.messages.requests import RequestDone
from pycluster.cluster.messages.settings import ChangeSettingsRequest, SettingsUpdate, WatchSettings
from pycluster.runtime.frames import FrameStream

CLUSTER_MAP = planned_cluster_map()


def apply_settings(cluster_map: ClusterMap, **settings: str) -> ClusterMap:
    """Return the next version of the cluster map, with these settings applied."""
    change = ChangeSettings(since=cluster_map.settings.version, given=settings)
    changed, rejected = apply_changes(cluster_map, [change])
    assert not rejected
    return changed


def values(cluster_map: ClusterMap) -> dict[str, str]:
    """Return the cluster-wide settings as a dict."""
    return {each.name: each.value for each in cluster_map.settings.entries}


def test_settings_carry_over_to_later_cluster_map_versions() -> None:
    first = apply_settings(CLUSTER_MAP, maxmemory="1gb", hz="20")
    second = apply_settings(first, hz="30")
    assert values(second) == {"hz": "30", "maxmemory": "1gb"}
    assert [each.version for each in second.settings.entries] == [second.version, first.version]
    with_host, _ = apply_changes(second, [AddHost(host=HostRecord(host_id="b" * 40))])
    assert with_host.settings == second.settings
    single_host = state_without_lost_hosts(initial_state(with_host, "a" * 40), {"b" * 40}).committed_map
    assert single_host.settings == second.settings


def test_setting_the_same_value_bumps_the_version() -> None:
    first = apply_settings(CLUSTER_MAP, hz="20")
    assert apply_settings(first, hz="20").settings.version > first.settings.version


def test_change_based_on_outdated_settings_is_rejected() -> None:
    stale = ChangeSettings(since=0, given={"hz": "20"})
    same, [(_, reason)] = apply_changes(apply_settings(CLUSTER_MAP, hz="10"), [stale])
    assert values(same) == {"hz": "10"}
    assert reason == SETTINGS_CONFLICT_ERROR


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (ChangeSettings(since=0, taken_back=("hz",)), "hz is not set"),
        (
            ChangeSettings(since=0, given={"eviction-protect": "x" * SETTINGS_BYTES_MAX}),
            f"the settings size limit is {SETTINGS_BYTES_MAX} bytes",
        ),
    ],
)
def test_invalid_settings_change_is_rejected(change: ChangeSettings, reason: str) -> None:
    same, rejected = apply_changes(CLUSTER_MAP, [change])
    assert same is CLUSTER_MAP
    assert reason in rejected[0][1]


def test_removing_all_settings_keeps_the_settings_version() -> None:
    first = apply_settings(CLUSTER_MAP, hz="20", maxmemory="1gb")
    change = ChangeSettings(since=first.settings.version, taken_back=("hz", "maxmemory"))
    second, _ = apply_changes(first, [change])
    assert (values(second), second.settings.version) == ({}, second.version)


def test_delta_includes_settings_only_if_they_changed() -> None:
    first = apply_settings(CLUSTER_MAP, hz="20")
    delta = compute_delta(CLUSTER_MAP, first)
    assert delta.settings == first.settings
    assert apply_delta(CLUSTER_MAP, delta) == first
    with_host, _ = apply_changes(first, [AddHost(host=HostRecord(host_id="b" * 40))])
    delta = compute_delta(first, with_host)
    assert delta.settings is None
    assert apply_delta(first, delta) == with_host


def test_delta_stripped_of_its_settings_does_not_apply() -> None:
    with_settings = apply_settings(CLUSTER_MAP, hz="20")
    assert (
        apply_delta(CLUSTER_MAP, attrs.evolve(compute_delta(CLUSTER_MAP, with_settings), settings=None))
        is None
    )


async def test_bus_notifies_the_supervisor_of_settings_changes(spec: BusSpec) -> None:
    async with running_bus(spec):
        supervisor, requester = await connect(spec), await connect(spec)
        await supervisor.send(encode(BusStatusRequest(with_nodes=False)))
        await supervisor.send(encode(WatchSettings(request_id=0)))
        assert (await next_of(supervisor, SettingsUpdate)).settings.entries == ()
        for value in ("20", "30"):
            with trio.fail_after(10):
                await requester.send(
                    encode(
                        ChangeSettingsRequest(
                            request_id=1, change=ChangeSettings(since=0, given={"hz": value})
                        )
                    )
                )
                problem = (await next_of(requester, RequestDone)).problem
            assert (SETTINGS_CONFLICT_ERROR in problem) == (value == "30")
        [setting] = (await next_of(supervisor, SettingsUpdate)).settings.entries
        assert (setting.name, setting.value) == ("hz", "20")


async def test_bus_survives_a_supervisor_that_dies_with_unread_settings(spec: BusSpec) -> None:
    async with running_bus(spec):
        async with await trio.open_unix_socket(spec.directory / "bus.sock") as stream:
            await FrameStream(stream).send(encode(WatchSettings(request_id=0)))
            # Closing a socket with unread data resets the connection.
            await trio.lowlevel.wait_readable(stream.socket)
        await trio.testing.wait_all_tasks_blocked()
        successor = await connect(spec)
        await successor.send(encode(WatchSettings(request_id=0)))
        assert (await next_of(successor, SettingsUpdate)).settings.entries == ()
