"""Creates a cluster node's engine before it listens: applies settings, loads users and locks the
directory.
"""

import logging
from collections.abc import Mapping
from functools import partial

from pycluster.node._engine import Engine
from pycluster.node.acl_file import load_acl_file, log_ignored_rules
from pycluster.node.kept_settings import read_kept
from pycluster.node.settings.baseline import SettingsBaseline, current_settings
from pycluster.node.spec import NodeSpec
from pycluster.runtime.redis_conf import KEPT_NAME

log = logging.getLogger(__name__)

CERTIFICATE_RELOAD_INTERVAL_S = "10"


def create_member_engine(spec: NodeSpec) -> tuple[Engine, SettingsBaseline]:
    """Create a cluster node's engine, and return it with the baseline of its cluster-assigned settings.

    Raises:
        DirectoryLockedError: another node has locked the directory.
        EngineError: a setting is unknown or out of range, or the ACL file has an invalid line.
        ConfigFileError: the CONFIG REWRITE file has an invalid line.
        OSError: the CONFIG REWRITE file cannot be read.
    """
    settings = {
        **member_settings(spec.settings),
        "bind": spec.bind,
        # The supervisor writes the pid file and chooses the log location.
        "pidfile": "",
        "logfile": str(spec.log_file or ""),
    }
    # Clients of a plain port see a standalone server, although the cluster map chooses its primary.
    has_slots = not spec.plain_port
    new_engine = partial(Engine, cluster=has_slots, member=True, node_id=spec.node_id, run_id=spec.run_id)
    engine = new_engine(config=settings)
    assigned = current_settings(engine)
    if overrides := read_kept(spec.directory):
        log.info("%s overrides %s", KEPT_NAME, ", ".join(overrides))
        engine.close()
        engine = new_engine(config={**settings, **overrides})
    engine.lock_directory()
    load_acl_file(engine)
    log_ignored_rules(engine)
    engine.set_secret(spec.secret)
    return engine, SettingsBaseline(assigned, current_settings(engine))


def member_settings(settings: Mapping[str, str]) -> dict[str, str]:
    """Add the defaults for cluster nodes: reload TLS certificates when their files change."""
    defaults = (
        {"tls-auto-reload-interval": CERTIFICATE_RELOAD_INTERVAL_S} if settings.get("tls-cert-file") else {}
    )
    return {**defaults, **settings}
