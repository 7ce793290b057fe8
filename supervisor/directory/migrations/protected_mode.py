"""Gives a host of release 0.9.0 protected mode by default, without locking out the clients that it serves."""

import logging

import attrs

from pycluster.runtime.redis_conf import ConfigFileError
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.open_users import (
    PROTECTED_DEFAULT_MARK,
    PROTECTED_MODE,
    external_addresses,
    has_default_password,
    restricts_system_users,
)
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import settings_at_startup

log = logging.getLogger(__name__)


def migrate_protected_mode(
    directory: ClusterDirectory, config: ClusterConfig, *, before: ClusterConfig
) -> ClusterConfig:
    """Return `config` with the new default, and with `protected-mode no` if `before` needs that.

    Release 0.9.0 knows the setting, so it can run with the result, and its hosts can inherit it. Reads files.
    """
    if PROTECTED_MODE not in config.settings and _serves_outsiders(directory, before):
        config = attrs.evolve(config, settings={**config.given, PROTECTED_MODE: "no"})
    return attrs.evolve(config, defaulted=tuple(dict.fromkeys((*config.defaulted, PROTECTED_DEFAULT_MARK))))


def _serves_outsiders(directory: ClusterDirectory, config: ClusterConfig) -> bool:
    """Return whether the host may have clients that protected mode would refuse."""
    addresses = external_addresses(config.bind) or (
        config.console_bind and external_addresses(config.console_bind)
    )
    if not (addresses or restricts_system_users(config.settings)):
        return False
    settings = [config.settings]
    for plan in config.nodes:
        try:
            settings.append(settings_at_startup(directory, config, plan).values)
        except (ConfigFileError, OSError) as exc:
            log.debug("node %s cannot start with its overrides, and will report that: %s", plan.name, exc)
    return not all(map(has_default_password, settings))
