"""Measures the disk space that new stores, and those of an upgraded host, need for their AOFs."""

import shutil
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.persistence_defaults import (
    awaits_disk_space,
)
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring.node_info import NodeInfo

AOF_BYTES_MIN = 4 << 20
"""The space that the log of an empty node needs."""
AOF_COPIES = 2
"""A rewrite writes a second copy of the data before it deletes the first."""


class DiskSpace(NamedTuple):
    """The space that the AOFs of one port's nodes on this host need, and the space that is left for them."""

    needed_bytes: int
    free_bytes: int

    @property
    def suffices(self) -> bool:
        """Whether the AOFs fit."""
        return self.needed_bytes <= self.free_bytes


def waiting_ports(config: ClusterConfig) -> list[int]:
    """Return the ports whose stores wait for the disk space of an AOF; last 0 for the sharded nodes."""
    return [port for port in (*config.plain_ports, 0) if awaits_disk_space(config.defaulted, port)]


def measure_disk_space(
    directory: ClusterDirectory, ports: Iterable[int], replies: Mapping[NodePlan, NodeInfo]
) -> dict[int, DiskSpace]:
    """Return the space of each port. Earlier ports are served first.

    Raises `OSError`.
    """
    spaces: dict[int, DiskSpace] = {}
    claimed_bytes = 0
    for port in ports:
        plans = [plan for plan in replies if plan.plain_port == port]
        data_bytes = sum(replies[plan].number("used_memory_dataset") for plan in plans)
        folders = [*map(directory.node_directory, plans)] or [directory.path]
        free_bytes = min(shutil.disk_usage(folder).free for folder in folders) - claimed_bytes
        space = DiskSpace(AOF_COPIES * data_bytes + AOF_BYTES_MIN * len(plans), max(free_bytes, 0))
        spaces[port] = space
        claimed_bytes += space.needed_bytes if space.suffices else 0
    return spaces
