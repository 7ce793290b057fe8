"""Gives `appendonly no` to the shards that have no AOF because, up to release 0.10.0, `save` turned it off.

Each host converts its own files at its first start, which needs no quorum. All hosts reach the same result,
because an upgraded host refuses to change `save` while another host still follows the old rule.
"""

import logging

import attrs

from pycluster.node.settings.layers import Source
from pycluster.runtime.redis_conf import ConfigFileError
from pycluster.runtime.shard_kind import PERSISTENCE_DEFAULT_SETTING
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.last_start import LastStart
from pycluster.supervisor.configuration.persistence_defaults import SAVE_RULE_MARK, no_aof_mark
from pycluster.supervisor.configuration.port_entries import port_entries
from pycluster.supervisor.configuration.settings import snapshot_defaults
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import effective_settings
from pycluster.supervisor.directory.start_file import store_last_start
from pycluster.supervisor.errors import file_error
lazy from pycluster.node.settings.override_file import read_overrides, save

log = logging.getLogger(__name__)


def with_save_rule(config: ClusterConfig, *, stored: ClusterConfig) -> ClusterConfig:
    """Return `config` with `appendonly no` wherever the `stored` config has only `save`. No I/O."""
    marks = []
    if "appendonly" not in config.settings and stored.resolved.source("save") is not Source.DEFAULT:
        config = attrs.evolve(config, settings={**config.given, "appendonly": "no"})
    elif "appendonly" not in config.settings:
        marks = [no_aof_mark(port) for port, name in port_entries(stored.common) if name == "save"]
    return attrs.evolve(config, defaulted=(*config.defaulted, SAVE_RULE_MARK, *marks))


def migrate_host(config: ClusterConfig, record: LastStart) -> tuple[ClusterConfig, LastStart]:
    """Return a host's config and the record of its last start in their current form. No I/O."""
    if SAVE_RULE_MARK in config.defaulted:
        return config, record
    # Before release 0.10.0, a joining host copied the default save points without marking them as such.
    defaults = snapshot_defaults({})
    may_have_copied = config.bus_port and not config.has_shard_defaults and "save" not in record.options
    if may_have_copied and defaults.items() <= config.given.items():
        config = attrs.evolve(config, defaulted=tuple(dict.fromkeys((*config.defaulted, *defaults))))
    migrated = with_save_rule(config, stored=config)
    if record.own_seen and migrated.given != config.given:
        # A later start would otherwise ignore `--appendonly`, as if it undid a change of the running host.
        record = attrs.evolve(record, own_seen={**record.own_seen, "appendonly": "no"})
    return migrated, record


def store_migrated_host(directory: ClusterDirectory, config: ClusterConfig, record: LastStart) -> None:
    """Store the result of `migrate_host`, and convert the nodes' overrides. Raises `SupervisorError`."""
    for plan in config.nodes:
        folder = directory.node_directory(plan)
        try:
            overrides = read_overrides(folder)
            if "save" in overrides and PERSISTENCE_DEFAULT_SETTING in effective_settings(config, plan):
                save(folder, {"appendonly": "no", **overrides})
        except ConfigFileError as exc:
            log.debug("node %s cannot start with its overrides, and will report that: %s", plan.name, exc)
        except OSError as exc:
            raise file_error(f"cannot migrate `save` in {folder}", exc) from exc
    store_last_start(directory, record)
    # The config is last, because its mark ends the migration.
    directory.write_config(config)
