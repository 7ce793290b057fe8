"""Finds the source of each setting on this host's running nodes, for `config get --explain`."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.node.setting_facts import facts_by_name
from pycluster.node.settings.layers import Resolved, Source
from pycluster.runtime.redis_conf import ConfigFileError
from pycluster.runtime.setting_scopes import PER_NODE_SETTINGS
from pycluster.supervisor.diagnostics.cluster_settings import query_values, redact
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import settings_at_startup
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.settings.settings import trial_engine

_ASSIGNED_SETTINGS = frozenset({*PER_NODE_SETTINGS, "bind"})
"""Settings that follow from a node's position in the cluster."""


class ExplainedValue(NamedTuple):
    """The current value of a setting on one node, with secrets redacted."""

    value: str
    source: Source


def explain_settings(
    directory: ClusterDirectory, config: ClusterConfig, cluster_map: ClusterMap, patterns: Sequence[str]
) -> tuple[dict[str, dict[str, ExplainedValue]], list[str]]:
    """Return the matching settings by name and then by local node, and the unreachable nodes. Blocks.

    Raises:
        SupervisorError: a node could not start with its settings, for example because a file is unreadable.
    """
    plans = {plan.node_id: plan for plan in config.active_nodes}
    members = [member for member in cluster_map.members if member.node_id in plans]
    answers, unreachable = query_values(config, cluster_map, members, patterns)
    found: dict[str, dict[str, ExplainedValue]] = {}
    for plan in (plan for plan in plans.values() if plan.name in answers):
        try:
            configured = settings_at_startup(directory, config, plan)
            explained = explain_node(configured, answers[plan.name], is_plain=bool(plan.plain_port))
        except (ConfigFileError, InputError, OSError) as exc:
            raise SupervisorError(f"cannot load the settings of node {plan.name}: {exc}") from exc
        for name, each in explained.items():
            found.setdefault(name, {})[plan.name] = each
    return dict(sorted(found.items())), unreachable


def explain_node(
    configured: Resolved, current: Mapping[str, str], *, is_plain: bool
) -> dict[str, ExplainedValue]:
    """Attribute a node's `current` values to their sources. A value that no layer supplies is `RUNTIME`.

    Raises `InputError` if the engine rejects the `configured` settings.
    """
    # An engine normalizes the values and supplies the defaults, some of which depend on other settings.
    with trial_engine(configured.values, member=True) as engine:
        expected = engine.config_get("*")
        # `*` does not match hidden settings.
        for name in current.keys() - expected.keys():
            expected |= engine.config_get(name)
    sources = {_canonical_name(name): source for name, source in configured.sources.items()}
    explained = {}
    for name, value in current.items():
        if _canonical_name(name) in _ASSIGNED_SETTINGS or (name == "databases" and not is_plain):
            source = Source.NODE
        elif value == expected.get(name, value):
            source = sources.get(_canonical_name(name), Source.DEFAULT)
        else:
            source = Source.RUNTIME
        explained[name] = ExplainedValue(redact(name, value), source)
    return explained


def _canonical_name(name: str) -> str:
    """Resolve an alias. A node that runs another version may report a name that is unknown here."""
    return facts_by_name()[name]["name"] if name in facts_by_name() else name
