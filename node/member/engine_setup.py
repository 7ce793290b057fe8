"""Creates a cluster node's engine before it listens: applies settings, loads users and locks the
directory.
"""

import logging
from functools import partial

from pycluster.node._engine import Engine
from pycluster.node.acl_file import load_acl_file, log_ignored_rules
from pycluster.node.settings.baseline import SettingsBaseline, current_settings
from pycluster.node.settings.layers import Resolved, Source, resolve_node
from pycluster.node.settings.override_file import read_overrides
from pycluster.node.spec import NodeSpec
from pycluster.runtime.redis_conf import KEPT_NAME

log = logging.getLogger(__name__)


def create_member_engine(spec: NodeSpec) -> tuple[Engine, SettingsBaseline]:
    """Create a cluster node's engine, and return it with the baseline of its cluster-assigned settings.

    Raises:
        DirectoryLockedError: another node has locked the directory.
        EngineError: a setting is unknown or out of range, or the ACL file has an invalid line.
        ConfigFileError: the CONFIG REWRITE file has an invalid line.
        OSError: the CONFIG REWRITE file cannot be read.
    """
    # The supervisor writes the pid file and chooses the log location.
    placement = {"bind": spec.bind, "pidfile": "", "logfile": str(spec.log_file or "")}
    given = Resolved(dict(spec.settings), {}).overridden(Source.NODE, placement)
    # Clients of a plain port see a standalone server, although the cluster map chooses its primary.
    has_slots = not spec.plain_port
    new_engine = partial(Engine, cluster=has_slots, member=True, node_id=spec.node_id, run_id=spec.run_id)
    engine = new_engine(config=resolve_node(given, {}).values)
    assigned = current_settings(engine)
    if overrides := read_overrides(spec.directory):
        log.info("%s overrides %s", KEPT_NAME, ", ".join(overrides))
        engine.close()
        engine = new_engine(config=resolve_node(given, overrides).values)
    engine.lock_directory()
    load_acl_file(engine)
    log_ignored_rules(engine)
    engine.set_secret(spec.secret)
    return engine, SettingsBaseline(assigned, current_settings(engine))
