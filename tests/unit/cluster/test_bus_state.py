"""The bus's state file, startup and shutdown."""

import os
import signal
from functools import partial
from pathlib import Path

import attrs
import pytest
import trio
import trio.testing
from support.waiting import WAIT_TIMEOUT_S
from unit.cluster.bus_clients import join, next_view, running_bus
from unit.cluster.plans import CLUSTER_ID, node_id

from pycluster.bus import process as bus
from pycluster.bus.process import BusError, serve
from pycluster.bus.runner import runner as host_runner
from pycluster.bus.spec import BusSpec
from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.runtime.sockets.private_socket import listen_privately
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.shared_state.state_file import StateFile, load

pytestmark = pytest.mark.usefixtures("fake_node_process")


async def test_restarted_bus_keeps_its_shards_and_uses_higher_view_versions(spec: BusSpec) -> None:
    async with running_bus(spec):
        _, before = await join(spec, 0)
    async with running_bus(spec):
        _, after = await join(spec, 0)
    assert after.version > before.version
    assert [node.shard_id for node in after.nodes] == [node.shard_id for node in before.nodes]
    assert after.slot_owners[1].slots == before.slot_owners[1].slots


async def test_port_change_is_saved_before_it_is_broadcast(spec: BusSpec) -> None:
    async with running_bus(spec):
        node, view = await join(spec, 0, port=7999)
        while view.node(node_id(0)).port != 7999:
            view = await next_view(node)
        assert _saved_port(spec) == 7999


async def test_change_is_not_broadcast_until_saving_succeeds(
    spec: BusSpec, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(host_runner, "SAVE_RETRY_DELAY_MS", 1)
    failures = iter([OSError("disk full"), OSError("disk full")])
    save = StateFile.save

    def failing_twice(file: StateFile, state: PersistentState) -> None:
        for failure in failures:
            raise failure
        save(file, state)

    async with running_bus(spec):
        node, _ = await join(spec, 1)
        monkeypatch.setattr(StateFile, "save", failing_twice)
        await join(spec, 0, port=7999)
        while (await next_view(node)).node(node_id(0)).port != 7999:
            pass
        assert list(failures) == []
        assert _saved_port(spec) == 7999


def _saved_port(spec: BusSpec) -> int:
    state = load(spec.directory / STATE_FILE_NAME)[1]
    assert isinstance(state, PersistentState)
    return state.committed_map.members_by_id[node_id(0)].port


async def test_first_release_state_file_loads_with_its_slot_owners(spec: BusSpec) -> None:
    data = Path(__file__).parents[2] / "data" / "bus-version-1.state"
    (spec.directory / STATE_FILE_NAME).write_bytes(data.read_bytes())
    async with running_bus(spec):
        _, view = await join(spec, 0)
    assert [str(owner.slots[0]) for owner in view.slot_owners] == ["0-5460", "5461-10922", "10923-16383"]
    assert [owner.config_epoch for owner in view.slot_owners] == [1, 2, 3]


async def test_state_file_from_another_cluster_is_rejected(spec: BusSpec) -> None:
    async with running_bus(spec):
        pass
    with pytest.raises(BusError, match=f"belongs to cluster {CLUSTER_ID}"):
        await serve(attrs.evolve(spec, cluster_id="d" * 40))


async def test_damaged_state_file_is_rejected_and_named_in_the_error(spec: BusSpec) -> None:
    (spec.directory / STATE_FILE_NAME).write_bytes(b"PYCLBUS\n")
    with pytest.raises(BusError, match=r"bus\.state: .*only 8 bytes"):
        await serve(spec)


async def test_missing_state_file_is_an_error(spec: BusSpec) -> None:
    (spec.directory / STATE_FILE_NAME).unlink()
    with pytest.raises(BusError, match=r"bus\.state is missing"):
        await serve(spec)


async def test_second_bus_in_the_same_directory_is_rejected(spec: BusSpec) -> None:
    async with running_bus(spec):
        with pytest.raises(BusError, match="another bus is already listening"):
            await serve(spec)


async def test_stale_socket_does_not_prevent_startup(spec: BusSpec) -> None:
    dead = listen_privately(spec.directory / "bus.sock")
    dead.close()
    async with running_bus(spec):
        await join(spec, 0)


async def test_sigterm_stops_the_bus_and_removes_its_socket(spec: BusSpec) -> None:
    with trio.fail_after(WAIT_TIMEOUT_S):
        async with trio.open_nursery() as nursery:
            await nursery.start(partial(serve, spec))
            os.kill(os.getpid(), signal.SIGTERM)
    assert not (spec.directory / "bus.sock").exists()


def test_startup_failure_prints_one_line(spec: BusSpec, capsys: pytest.CaptureFixture[str]) -> None:
    (spec.directory / STATE_FILE_NAME).unlink()
    with pytest.raises(SystemExit, match="1"):
        bus.run(spec)
    assert capsys.readouterr().err.count("\n") == 1
