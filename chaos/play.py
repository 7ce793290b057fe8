"""Execute a chaos plan on a running cluster, or on a temporary multi-host cluster."""

import random
import signal
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import TypeVar

import attrs

from pycluster.chaos import partitions, stale_reads
from pycluster.chaos.direct_workload import DirectWorkload
from pycluster.chaos.faults import Faults
from pycluster.chaos.host_faults import HostFaults
from pycluster.chaos.host_scenarios import HostStage, places_of_clients
from pycluster.chaos.hosts import HostCluster
from pycluster.chaos.partitions import PartitionStage
from pycluster.chaos.plain_port_scenario import PLAIN_PORT
from pycluster.chaos.run import Outcome, Plan, run, watch
from pycluster.chaos.scenarios import SkippedError, Stage
from pycluster.chaos.stale_reads import ProbeStage
from pycluster.chaos.timeline import Event, Timeline
from pycluster.chaos.topology import Topology
from pycluster.chaos.workload import connector
from pycluster.client import Cluster
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.links.probe import Target, client_settings_of

StageT = TypeVar("StageT", bound=ProbeStage)

MEMCACHED_PORT = 11211
HOST_PROBE_FAULTS: Mapping[str, Callable[[PartitionStage], None]] = {
    **stale_reads.FAULTS,
    **partitions.FAULTS,
}
HOST_PROBE_SCENARIOS: Mapping[str, Callable[[PartitionStage], None]] = {
    **stale_reads.SCENARIOS,
    **partitions.SCENARIOS,
}


def play_on_one_host(path: Path, plan: Plan, scenario: str | None, tell: Callable[[Event], None]) -> Outcome:
    """Inject random faults, or run a scenario, in the cluster at ``path``.

    Raises:
        InputError: There is no cluster at ``path``, or it has no replicas.
        SkippedError: The scenario cannot run on this cluster.
        HealError, UnexpectedError: The cluster did not behave as expected.
    """
    directory, config = open_cluster(path)
    if not config.replicas:
        raise InputError("this cluster has no replicas, so it cannot fail over")
    host = Target.of(config.host, config.port).host
    connect = connector([(host, node.port) for node in config.sharded_nodes], **client_settings_of(config))
    plan = attrs.evolve(plan, acknowledged=config.settings.get("consistency") == "acknowledged")
    plan = _for_consistency(plan, scenario)
    faults = Faults(directory, config, connect, plan.seed, tell)
    stage = Stage(directory=directory, config=config, faults=faults, connect=connect)
    if not plan.acknowledged:
        return _play(plan, scenario, faults, connect, stage.play)
    topology = Topology([directory])
    probe_stage = ProbeStage(
        topology=topology,
        workload=_direct_workload(topology, plan, faults),
        timeline=faults,
        rng=random.Random(plan.seed),
    )
    probes = _bind({**stale_reads.FAULTS, **stale_reads.SCENARIOS}, probe_stage)
    return _play(plan, scenario, faults, connect, stage.play, probe_stage.workload, probes)


def play_on_hosts(count: int, plan: Plan, scenario: str | None, tell: Callable[[Event], None]) -> Outcome:
    """Create a multi-host cluster, inject host and network faults, and remove the cluster.

    Raises:
        SupervisorError: Hosts cannot be created on this machine, or the cluster failed to start.
        HealError, UnexpectedError: The cluster did not behave as expected.
    """
    plan = _for_consistency(plan, scenario)
    options = ["--consistency", "acknowledged" if plan.acknowledged else "eventual"]
    if plan.acknowledged and (scenario is None or scenario in HOST_PROBE_SCENARIOS):
        options += ["--plain-port", str(PLAIN_PORT), "--memcached-port", f"{MEMCACHED_PORT}={PLAIN_PORT}/0"]
    with _ended_by_signals(), HostCluster(count, options) as cluster:
        plan = attrs.evolve(plan, places=places_of_clients(scenario, cluster))
        connect = connector(cluster.addresses)
        faults = HostFaults(cluster, plan.seed, tell)
        faults.note(f"{count} hosts are serving", is_fault=False)
        stage = HostStage(cluster=cluster, faults=faults, connect=connect)
        if not plan.acknowledged:
            return _play(plan, scenario, faults, connect, stage.play)
        topology = Topology([host.directory for host in cluster.hosts])
        probe_stage = PartitionStage(
            topology=topology,
            workload=_direct_workload(topology, plan, faults),
            timeline=faults,
            rng=random.Random(plan.seed),
            cluster=cluster,
        )
        probes = _bind({**HOST_PROBE_FAULTS, **HOST_PROBE_SCENARIOS}, probe_stage)
        return _play(plan, scenario, faults, connect, stage.play, probe_stage.workload, probes)


def _for_consistency(plan: Plan, scenario: str | None) -> Plan:
    """Remove the probes from a plan for eventual mode, which does not guarantee linearizability."""
    if plan.acknowledged:
        return plan
    if scenario in HOST_PROBE_SCENARIOS:
        raise SkippedError(f"{scenario} needs --consistency acknowledged")
    kinds = [kind for kind in plan.kinds if kind not in HOST_PROBE_FAULTS]
    if not kinds and scenario is None:
        raise InputError(f"--faults {','.join(plan.kinds)} needs --consistency acknowledged")
    return attrs.evolve(plan, kinds=kinds)


def _direct_workload(topology: Topology, plan: Plan, timeline: Timeline) -> DirectWorkload:
    return DirectWorkload(topology, plan.seed, partial(timeline.note, is_fault=False))


def _bind(probes: Mapping[str, Callable[[StageT], None]], stage: StageT) -> dict[str, Callable[[], None]]:
    return {name: partial(probe, stage) for name, probe in probes.items()}


def _play(
    plan: Plan,
    scenario: str | None,
    faults: Timeline,
    connect: Callable[[], Cluster[str]],
    play_scenario: Callable[[str], None],
    direct: DirectWorkload | None = None,
    probes: Mapping[str, Callable[[], None]] | None = None,
) -> Outcome:
    if scenario is None:
        return run(plan, faults, connect, direct, probes)

    def harm(_begin: float) -> None:
        if probes and scenario in probes:
            probes[scenario]()
            faults.wait_healed()
        else:
            play_scenario(scenario)

    return watch(plan, faults, connect, harm, direct)


@contextmanager
def _ended_by_signals() -> Iterator[None]:
    """Treat SIGTERM and SIGHUP like Ctrl-C during the block, so that its resources are cleaned up."""
    before = {
        each: signal.signal(each, signal.default_int_handler) for each in (signal.SIGTERM, signal.SIGHUP)
    }
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
