"""Compares the settings and users of all nodes with the cluster-wide values, and finds their sources."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap, MemberRecord
from pycluster.node.setting_facts import facts_by_name
from pycluster.node.settings.layers import Resolved, Source
from pycluster.runtime.redis_conf import ConfigFileError
from pycluster.runtime.setting_scopes import PER_NODE_SETTINGS, SECRET_SETTINGS, UNIQUE_SETTINGS
from pycluster.runtime.user_lines import (
    USER_SETTING_PREFIX,
    join_args,
    user_line,
    user_name,
    users_in_setting_names,
)
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.port_entries import is_port_entry
from pycluster.supervisor.configuration.settings import trial_engine
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import settings_at_startup
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.monitoring.collector import query_nodes
from pycluster.supervisor.monitoring.connections.exchange import Query
from pycluster.supervisor.monitoring.connections.probe import reply_to_dict
from pycluster.supervisor.monitoring.sample import locate_node
lazy from pycluster.node._engine import read_setting

REDACTED_VALUE = "(hidden)"


@attrs.frozen(kw_only=True)
class ObservedSetting:
    """A setting's values across all nodes that responded.

    `value` is the cluster-wide value, or else the most frequent one. `others` maps the name of each node that
    differs to its value.
    """

    name: str
    value: str
    is_common: bool
    others: Mapping[str, str] = attrs.field(factory=dict)


_ASSIGNED_SETTINGS = frozenset({*PER_NODE_SETTINGS, "bind"})
"""Settings that follow from a node's position in the cluster."""


class ExplainedValue(NamedTuple):
    """The current value of a setting on one node, with secrets redacted."""

    value: str
    source: Source


def query_settings(
    config: ClusterConfig, cluster_map: ClusterMap, patterns: Sequence[str]
) -> tuple[list[ObservedSetting], list[str]]:
    """Query all nodes for settings. Return the settings and the names of unreachable nodes. Blocks."""
    answers, unreachable = query_values(config, cluster_map, cluster_map.members, patterns)
    common = {
        each.name: _normalize(each.name, each.value)
        for each in cluster_map.settings.entries
        if not (each.name.startswith(USER_SETTING_PREFIX) or is_port_entry(each.name))
    }
    found = sorted({name for answer in answers.values() for name in answer})
    return [_summarize(name, answers, common) for name in found], unreachable


def query_values(
    config: ClusterConfig, cluster_map: ClusterMap, members: Sequence[MemberRecord], patterns: Sequence[str]
) -> tuple[dict[str, dict[str, str]], list[str]]:
    """Return the matching settings of `members` by node name, and the names of unreachable nodes. Blocks."""
    replies, unreachable = _query_all(config, cluster_map, members, ("CONFIG", "GET", *patterns))
    # A setting that differs on every node is shown only when requested by its exact name.
    hidden = set(UNIQUE_SETTINGS).difference(patterns)
    return {
        node: {name: str(value) for name, value in reply_to_dict(reply).items() if name not in hidden}
        for node, reply in replies.items()
    }, unreachable


def query_users(config: ClusterConfig, cluster_map: ClusterMap) -> tuple[list[ObservedSetting], list[str]]:
    """Like `query_settings`, for users. Each value is an ACL file line, or empty for a deleted user."""
    replies, unreachable = _query_all(config, cluster_map, cluster_map.members, ("ACL", "LIST"))
    answers = {
        node: {user_name(line): line for line in map(_user_line, reply)} for node, reply in replies.items()
    }
    common = {
        join_args([name]): f"{join_args([name])} {each.value}" if each.value else ""
        for each in cluster_map.settings.entries
        for name in users_in_setting_names([each.name])
    }
    found = sorted({name for answer in answers.values() for name in answer})
    return [_summarize(name, answers, common) for name in found], unreachable


def _user_line(entry: str) -> str:
    """Convert one entry of ACL LIST. It remains one user even if a rule contains a newline."""
    return user_line(entry.removeprefix("user ").split(" "))


def _summarize(
    name: str, answers: Mapping[str, Mapping[str, str]], common: Mapping[str, str]
) -> ObservedSetting:
    values = {node: answer.get(name, "") for node, answer in answers.items()}
    [(most_common, _count)] = Counter(values.values()).most_common(1)
    value = common.get(name, most_common)
    others = {node: redact(name, own) for node, own in values.items() if own != value}
    return ObservedSetting(name=name, value=redact(name, value), is_common=name in common, others=others)


def redact(name: str, value: str) -> str:
    """Return a setting's value for display, hiding it if the setting is a secret."""
    return REDACTED_VALUE if value and name in SECRET_SETTINGS else value


def _normalize(name: str, value: str) -> str:
    """Normalize a value as CONFIG GET would. A value that this version cannot parse is returned unchanged."""
    try:
        return read_setting(name, value)
    except LookupError, ValueError:
        return value


def _query_all(
    config: ClusterConfig, cluster_map: ClusterMap, members: Sequence[MemberRecord], command: tuple[str, ...]
) -> tuple[dict[str, list[str]], list[str]]:
    """Send a command to `members`. Return the replies by node name, and the nodes that failed."""
    nodes = [
        locate_node(
            config,
            cluster_map.addressed_member(each.node_id),
            cluster_map.shards_by_id[each.shard_id].plain_port,
        )
        for each in members
    ]
    answers = query_nodes(nodes, Query([command], lambda replies: replies[command]))
    replies = {node.name: node.reply for node in answers if isinstance(node.reply, list)}
    return replies, [node.name for node in answers if node.name not in replies]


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
