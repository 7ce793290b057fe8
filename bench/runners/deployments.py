"""Runs the rows that share the README's cluster, and the peer with its replica, during one round."""

import contextlib
from collections.abc import Sequence
from functools import partial

import attrs

from pycluster.bench.affinity import pinned_to_core
from pycluster.bench.definitions.kinds.django import ApplicationLoad, CachedHit
from pycluster.bench.definitions.kinds.ports import PortsLoad
from pycluster.bench.runners.cluster.ports import Deployment, ports_laps, running_deployment
from pycluster.bench.runners.django.laps import cached_hit_lap, django_lap
from pycluster.bench.runners.django.site import Site, running_site
from pycluster.bench.runners.laps import Lap, run_laps
from pycluster.bench.runners.setup import Cores, Measurements, Setup
from pycluster.bench.servers import ServerKind

DeploymentLoad = PortsLoad | ApplicationLoad


@attrs.define
class SharedDeployments:
    """The processes of one round of a batch. They start on first use, and stop when ``stack`` closes."""

    _stack: contextlib.ExitStack
    _deployments: dict[ServerKind, Deployment] = attrs.field(factory=dict, init=False)
    _sites: dict[ServerKind, Site] = attrs.field(factory=dict, init=False)

    def run(
        self, benchmark: DeploymentLoad, setups: Sequence[Setup], count: int, turn: int
    ) -> list[list[Measurements]]:
        """Run ``count`` laps per deployment. Each lap has a lead-in, so there is no warm-up turn."""
        is_ports_load = isinstance(benchmark, PortsLoad)
        cores = setups[0].cores if is_ports_load else Cores(server=None, load=None)
        for kind in (setup.kind for setup in setups if setup.kind not in self._deployments):
            running = running_deployment(kind, with_plain_port=is_ports_load, core=cores.server)
            self._deployments[kind] = self._stack.enter_context(running)
        with pinned_to_core(cores.load), contextlib.ExitStack() as row_stack:
            laps = [self._lap(benchmark, setup.kind, row_stack) for setup in setups]
            return run_laps(laps, count=count, first_turn=turn, warm_up_turns=0)

    def _lap(self, benchmark: DeploymentLoad, kind: ServerKind, row_stack: contextlib.ExitStack) -> Lap:
        deployment = self._deployments[kind]
        if isinstance(benchmark, PortsLoad):
            return row_stack.enter_context(ports_laps(benchmark, deployment))
        if isinstance(benchmark, CachedHit):
            return partial(cached_hit_lap, benchmark, kind, deployment)
        if kind not in self._sites:
            self._sites[kind] = self._stack.enter_context(running_site(kind, deployment))
            deployment.wait_until_idle()
        return partial(django_lap, benchmark, self._sites[kind])
