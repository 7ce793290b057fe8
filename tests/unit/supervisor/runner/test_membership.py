"""Adding and removing nodes in a running cluster's process tree, including recovery from a crash midway."""

import errno
import os
import subprocess
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

import attrs
import pytest
import trio
from support.waiting import WAIT_TIMEOUT_S

from pycluster.bus import process as bus
from pycluster.bus.spec import BusSpec
from pycluster.cluster.messages.constants import COORDINATOR_CLOSED_ERROR
from pycluster.runtime import clock
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.shared_state.state_file import load
from pycluster.supervisor.changes.checks.ports import bind_errno, find_free_port_range
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.bus_state import write_initial_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.monitoring.connections.bus_watchdog import request_bus
from pycluster.supervisor.monitoring.connections.probe import Target
from pycluster.supervisor.monitoring.node_info import ClusterNodesEntry, NodeInfo
from pycluster.supervisor.processes.plain_sockets import PlainSockets
from pycluster.supervisor.runner import child_manager, membership, process_tree
from pycluster.supervisor.runner.membership import Membership, RefusedError


class SleepingForker:
    """A fake forker that starts `sleep` processes."""

    def __init__(self) -> None:
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.names: list[str] = []

    async def run(self) -> None:
        await trio.sleep_forever()

    async def fork(self, request: dict[str, Any], _descriptors: Sequence[int] = ()) -> ProcessIdentity:
        process = subprocess.Popen(["sleep", "600"])  # noqa: ASYNC220 - it starts at once
        self.processes[process.pid] = process
        self.names.append(request["name"])
        identity = ProcessIdentity.from_pid(process.pid)
        assert identity is not None
        return identity

    async def exit_status(self, pid: int) -> int | None:
        return self.processes[pid].wait()


@attrs.define
class Host:
    """A cluster directory with a real bus and fake nodes."""

    directory: ClusterDirectory
    config: ClusterConfig
    forker: SleepingForker

    @asynccontextmanager
    async def supervised(self) -> AsyncIterator[tuple[Membership, process_tree.ProcessTree]]:
        """Run a supervisor's process tree for the duration of the block."""
        config = self.directory.load_config()
        assert config is not None
        sockets = PlainSockets()
        processes = process_tree.ProcessTree(
            self.directory,
            config,
            self.forker,  # type: ignore[arg-type]
            lambda _child, _event: None,
            sockets,
        )

        async with trio.open_nursery() as tasks:
            with trio.fail_after(WAIT_TIMEOUT_S):
                tasks.start_soon(processes.run)
                await processes.wait_serving()
                yield Membership(processes, self.redistribute_cache), processes
            tasks.cancel_scope.cancel()

    async def redistribute_cache(self, _before: ClusterConfig) -> None:
        """Do nothing: these nodes have no cache budget to redistribute."""

    @property
    def members(self) -> set[str]:
        """The node names in the cluster map, read from the bus's state file."""
        cluster_map = load(self.directory.path / STATE_FILE_NAME)[1].committed_map
        return {member.name for member in cluster_map.members}

    @property
    def configured(self) -> list[str]:
        """The node names in `cluster.json`."""
        config = self.directory.load_config()
        assert config is not None
        return [plan.name for plan in config.nodes]


@pytest.fixture
async def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Host]:
    port = find_free_port_range(8)
    config = ClusterConfig.new(
        host="127.0.0.1", port=port, nodes=2, replicas=0, settings={}, log_format="text"
    )
    directory = ClusterDirectory(tmp_path / "data")
    directory.make_directory()
    write_initial_state(directory, config)
    directory.create_cluster_files(config)
    forker = SleepingForker()

    async def fake_probe(target: Target) -> NodeInfo:
        """Report every node as serving."""
        loaded = directory.load_config()
        assert loaded is not None
        node_id = loaded.find_node(str(target.port)).node_id
        role = ClusterNodesEntry(
            node_id=node_id, role="primary", primary_id=None, slots=(), flags=frozenset({"myself"})
        )
        return NodeInfo(info={}, roles={node_id: role})

    def fake_shutdown(_target: Target, identity: ProcessIdentity) -> None:
        forker.processes[identity.pid].kill()

    monkeypatch.setattr(child_manager, "probe_node", fake_probe)
    monkeypatch.setattr(membership, "REDIRECT_GRACE_S", 0)
    for module in (process_tree, membership):
        monkeypatch.setattr(module, "shutdown_nosave", fake_shutdown)
    async with trio.open_nursery() as tasks:
        await tasks.start(partial(bus.serve, BusSpec(cluster_id=config.cluster_id, directory=directory.path)))
        yield Host(directory, config, forker)
        tasks.cancel_scope.cancel()
    for process in forker.processes.values():
        process.kill()
        process.wait()


def new_node_plans(host: Host, count: int = 2) -> list[NodePlan]:
    first = host.config.port + 2
    return [NodePlan(node_id=clock.new_node_id(), port=first + number) for number in range(count)]


async def test_nodes_are_added_and_removed_without_leftovers(host: Host) -> None:
    before = host.configured
    async with host.supervised() as (membership, processes):
        plans = new_node_plans(host)
        await membership.add(plans)
        names = [plan.name for plan in plans]
        assert (host.configured, host.members) == ([*before, *names], {*before, *names})
        assert [child.name for child in processes.nodes] == host.configured
        removed = processes.nodes[2].identity
        assert removed is not None
        await membership.remove(plans[:1])
        assert not removed.is_alive()
        assert (host.configured, host.members) == ([*before, names[1]], {*before, names[1]})
        assert not host.directory.node_directory(plans[0]).exists()
        assert host.directory.node_directory(plans[1]).exists()


async def test_change_is_repeated_if_the_coordinator_exits_before_its_reply(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    problems = [COORDINATOR_CLOSED_ERROR]

    async def lose_first_reply(*args: Any) -> Any:
        reply = await request_bus(*args)
        return attrs.evolve(reply, problem=problems.pop()) if problems else reply

    monkeypatch.setattr(membership, "request_bus", lose_first_reply)
    async with host.supervised() as (members, _processes):
        await members.add(new_node_plans(host))
    assert (problems, len(host.members), host.members) == ([], 4, {*host.configured})


async def test_full_disk_aborts_add_node_without_changes(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    def failing_fsync(_descriptor: int) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    (plan,) = new_node_plans(host, 1)
    plain = attrs.evolve(plan, plain_port=host.config.port + 5)
    async with host.supervised() as (membership, processes):
        with monkeypatch.context() as patched:
            patched.setattr(os, "fsync", failing_fsync)
            with pytest.raises(SupervisorError, match=r"cannot write to .*: No space left") as refused:
                await membership.add([plain])
        assert not isinstance(refused.value, InputError)
        assert (host.directory.load_config(), len(processes.nodes)) == (host.config, 2)
        assert not host.directory.node_directory(plain).exists()
        # The plain port's listener was closed, so clients cannot hang on it.
        assert bind_errno(host.config.bind, plain.plain_port) is None


async def test_node_that_owns_slots_is_not_removed(host: Host) -> None:
    async with host.supervised() as (membership, processes):
        with pytest.raises(RefusedError, match="still holds 0-8191"):
            await membership.remove(host.config.nodes[:1])
        assert host.directory.load_config() == host.config
        assert len(processes.nodes) == 2


async def test_next_supervisor_completes_join_interrupted_by_crash(host: Host) -> None:
    plans = new_node_plans(host)
    host.directory.write_config(host.config.with_nodes(plans))
    async with host.supervised() as (membership, _processes):
        await membership.complete_joins()
        assert host.members == {*host.configured}
        assert len(host.members) == 4


async def test_next_supervisor_completes_removal_interrupted_by_crash(host: Host) -> None:
    plans = new_node_plans(host)
    async with host.supervised() as (membership, _processes):
        await membership.add(plans)
    config = host.directory.load_config()
    assert config is not None
    host.directory.write_config(config.with_nodes(attrs.evolve(plan, is_leaving=True) for plan in plans))
    started = len(host.forker.names)
    async with host.supervised() as (membership, processes):
        assert len(processes.nodes) == 2
        await membership.complete_removals()
    assert (host.directory.load_config(), host.members) == (host.config, {*host.configured})
    assert not any(plans[0].name in name for name in host.forker.names[started:])
