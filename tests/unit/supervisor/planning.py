"""Runs the planner of `up` without a directory."""

from pathlib import Path
from typing import Any

from unit.cluster.test_recovery import LOST, two_host_cluster_map

from pycluster.supervisor.changes.check import check_config, check_options
from pycluster.supervisor.changes.observation import Observation
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.planner import make_plan
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.supplies import Supplies

TWO_HOSTS = two_host_cluster_map()
OWN_HOST = next(host.host_id for host in TWO_HOSTS.hosts if host.host_id != LOST)


def observation(config: ClusterConfig | None, **fields: Any) -> Observation:
    """Return the observation of a stopped single host, or of an empty directory."""
    return Observation(path=Path("here"), supplies=Supplies(), config=config, **fields)


def running_host(config: ClusterConfig, **fields: Any) -> Observation:
    """Return the observation of a running host in a cluster of two."""
    return observation(config, is_running=True, cluster_map=TWO_HOSTS, host_id=OWN_HOST, **fields)


def planned_config(options: UpOptions, before: ClusterConfig | None = None) -> ClusterConfig:
    """Return the validated config that a start with `options` stores."""
    check_options(options)
    plan = make_plan(options, observation(before))
    check_config(plan)
    return plan.config
