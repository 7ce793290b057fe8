"""Migrates the per-node `value-compression` of release 0.5.0."""

import logging

from pycluster.runtime.redis_conf import KEPT_NAME, ConfigFileError
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING, is_compression_on
from pycluster.supervisor.configuration.topology import NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import effective_settings
from pycluster.supervisor.errors import file_error
lazy from pycluster.node.settings.override_file import drop_overrides, read_overrides, save

log = logging.getLogger(__name__)


def migrate_compression(directory: ClusterDirectory, config: ClusterConfig) -> None:
    """Make each node start with compression if its shard, its override or its marker file has the setting.

    A marker becomes an override, which the `Committer` commits for the node's shard. Raises
    `SupervisorError`.
    """
    for plan in config.nodes:
        folder = directory.node_directory(plan)
        markers = list(folder.glob(f"*.{COMPRESSION_SETTING}"))
        if not (markers or (folder / KEPT_NAME).exists()):
            continue
        try:
            if is_compression_on(effective_settings(config, plan)):
                if not is_compression_on(read_overrides(folder)):
                    drop_overrides(folder, [COMPRESSION_SETTING])
            elif has_compression_marker(directory, plan):
                save(folder, {**read_overrides(folder), COMPRESSION_SETTING: "yes"})
            for each in markers:
                each.unlink()
        except ConfigFileError as exc:
            log.debug("node %s cannot start with its %s, and will report that: %s", plan.name, KEPT_NAME, exc)
        except OSError as exc:
            raise file_error(f"cannot migrate {COMPRESSION_SETTING} in {folder}", exc) from exc


def has_compression_marker(directory: ClusterDirectory, plan: NodePlan) -> bool:
    """Return whether release 0.5.0 has left a node's compression on. Raises `OSError`."""
    markers = directory.node_directory(plan).glob(f"*.{COMPRESSION_SETTING}")
    return any(b"switched off" not in each.read_bytes() for each in markers)
