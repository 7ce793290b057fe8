"""Execute a chaos plan on a running cluster, or on a temporary multi-host cluster."""

import random
import signal
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import attrs

from pycluster.chaos import host_scenarios, partitions, scenarios, stale_reads
from pycluster.chaos.access import APPLICATION_USER, SECURITY_OPTIONS, Access
from pycluster.chaos.direct_workload import DirectWorkload
from pycluster.chaos.faults import ProcessFaults
from pycluster.chaos.host_faults import HostFaults
from pycluster.chaos.host_scenarios import HostScenarioContext, client_namespaces
from pycluster.chaos.hosts import HostCluster
from pycluster.chaos.partitions import PartitionContext
from pycluster.chaos.plain_port_scenario import PLAIN_PORT
from pycluster.chaos.proxy_clients import proxy_client_factory
from pycluster.chaos.run import Actions, Outcome, RunOptions, run
from pycluster.chaos.scenarios import ScenarioContext
from pycluster.chaos.stale_reads import ProbeContext
from pycluster.chaos.timeline import Event, FaultInjector
from pycluster.chaos.topology import Topology
from pycluster.chaos.workload import client_factory
from pycluster.supervisor.directory.bus_state import min_replica_count
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.monitoring.connections import control
from pycluster.transfer.endpoints import cluster_endpoint

MEMCACHED_PORT = 11211
PROXY_PORT, PLAIN_PROXY_PORT, MEMCACHED_PROXY_PORT = 6380, 6381, 11212
HOST_PROBE_FAULTS: Mapping[str, Callable[[PartitionContext], None]] = {
    **stale_reads.FAULTS,
    **partitions.FAULTS,
}
HOST_PROBE_SCENARIOS: Mapping[str, Callable[[PartitionContext], None]] = {
    **stale_reads.SCENARIOS,
    **partitions.SCENARIOS,
}


def run_on_one_host(
    path: Path, plan: RunOptions, scenario: str | None, on_event: Callable[[Event], None]
) -> Outcome:
    """Inject random faults, or run a scenario, in the cluster at ``path``.

    Raises:
        InputError: There is no cluster at ``path``, or it lacks replicas or a required proxy port.
        SkippedError: The scenario cannot run on this cluster.
        RecoveryTimeoutError, UnexpectedBehaviorError: The cluster did not behave as expected.
    """
    directory, config = open_cluster(path)
    if not (replicas := min_replica_count(directory, config)):
        command = format_command("add-node --replica-of PORT", path)
        raise InputError(f"a shard has no replicas, so it cannot fail over; add one with `{command}`")
    with control.require_supervisor(path, "its processes would not be restarted"):
        control.request_report(directory.control_socket)
    seeds, settings = cluster_endpoint(path)
    connect = client_factory(seeds, **settings)
    plan = attrs.evolve(plan, acknowledged=config.settings.get("consistency") == "acknowledged")
    plan = _adapt_to_consistency(plan, scenario)
    faults = ProcessFaults(directory, connect, plan.seed, on_event)
    context = ScenarioContext(
        directory=directory, config=config, replicas=replicas, faults=faults, connect=connect
    )
    actions = _bind(scenarios.SCENARIOS, context)
    topology = Topology([directory])
    if plan.proxy:
        connect = proxy_client_factory(topology.sharded_proxy_endpoints())
    if not plan.acknowledged and not plan.is_planned:
        return run(plan, scenario, faults, connect, actions)
    probe_context = ProbeContext(
        topology=topology,
        workload=_direct_workload(topology, plan, faults),
        timeline=faults,
        rng=random.Random(plan.seed),
    )
    probes = _bind({**stale_reads.FAULTS, **stale_reads.SCENARIOS}, probe_context)
    return run(plan, scenario, faults, connect, {**actions, **probes}, probe_context.workload)


def run_on_hosts(
    count: int, plan: RunOptions, scenario: str | None, on_event: Callable[[Event], None]
) -> Outcome:
    """Create a multi-host cluster, inject host and network faults, and remove the cluster.

    Raises:
        SupervisorError: Hosts cannot be created on this machine, or the cluster failed to start.
        RecoveryTimeoutError, UnexpectedBehaviorError: The cluster did not behave as expected.
    """
    plan = _adapt_to_consistency(plan, scenario)
    options = [*SECURITY_OPTIONS, "--consistency", "acknowledged" if plan.acknowledged else "eventual"]
    if plan.acknowledged and (scenario is None or scenario in HOST_PROBE_SCENARIOS):
        options += ["--plain-port", str(PLAIN_PORT), "--memcached-port", f"{MEMCACHED_PORT}={PLAIN_PORT}/0"]
        if plan.proxy:
            options += ["--proxy-port", f"{PLAIN_PROXY_PORT}={PLAIN_PORT}"]
            options += ["--memcached-port", f"{MEMCACHED_PROXY_PORT}=cluster"]
    if plan.proxy:
        options += ["--proxy-port", str(PROXY_PORT)]
    with interrupt_on_signals(), HostCluster(count, options) as cluster:
        plan = attrs.evolve(plan, namespaces=client_namespaces(scenario, cluster))
        access = Access(APPLICATION_USER, cluster.hosts[0].directory.path)
        connect = client_factory(cluster.addresses, **access.client_options)
        faults = HostFaults(cluster, plan.seed, on_event)
        faults.record(f"{count} hosts are serving", is_fault=False)
        context = HostScenarioContext(cluster=cluster, faults=faults, connect=connect)
        actions = _bind(host_scenarios.SCENARIOS, context)
        topology = Topology([host.directory for host in cluster.hosts])
        if plan.proxy:
            connect = proxy_client_factory(topology.sharded_proxy_endpoints(), access)
        if not plan.acknowledged and not plan.is_planned:
            return run(plan, scenario, faults, connect, actions)
        probe_context = PartitionContext(
            topology=topology,
            workload=_direct_workload(topology, plan, faults, access),
            timeline=faults,
            rng=random.Random(plan.seed),
            cluster=cluster,
        )
        probes = _bind({**HOST_PROBE_FAULTS, **HOST_PROBE_SCENARIOS}, probe_context)
        return run(plan, scenario, faults, connect, {**actions, **probes}, probe_context.workload)


def _adapt_to_consistency(plan: RunOptions, scenario: str | None) -> RunOptions:
    """Remove the probes from a plan for eventual mode, which does not guarantee linearizability.

    The stale-read scenarios still run, because their planned steps must lose no write.
    """
    if plan.acknowledged:
        return plan
    if plan.exactly_once:
        raise InputError(
            "--exactly-once needs --consistency acknowledged, because other modes can lose writes"
        )
    if scenario in stale_reads.SCENARIOS:
        return attrs.evolve(plan, is_planned=True)
    if scenario in HOST_PROBE_SCENARIOS:
        raise InputError(f"{scenario} needs --consistency acknowledged")
    kinds = [kind for kind in plan.kinds if kind not in HOST_PROBE_FAULTS]
    if not kinds and scenario is None:
        raise InputError(f"--faults {','.join(plan.kinds)} needs --consistency acknowledged")
    return attrs.evolve(plan, kinds=kinds)


def _direct_workload(
    topology: Topology, plan: RunOptions, timeline: FaultInjector, access: Access | None = None
) -> DirectWorkload:
    return DirectWorkload(topology, plan.seed, partial(timeline.record, is_fault=False), access)


def _bind[ContextT](actions: Mapping[str, Callable[[ContextT], None]], context: ContextT) -> Actions:
    return {name: partial(action, context) for name, action in actions.items()}


@contextmanager
def interrupt_on_signals() -> Iterator[None]:
    """Treat SIGTERM and SIGHUP like Ctrl-C during the block, so that its resources are cleaned up."""
    before = {
        each: signal.signal(each, signal.default_int_handler) for each in (signal.SIGTERM, signal.SIGHUP)
    }
    try:
        yield
    finally:
        for signum, handler in before.items():
            signal.signal(signum, handler)
