"""Compares the settings and users of all nodes with the cluster-wide values."""

from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap, MemberRecord
from pycluster.cluster.view import WILDCARD_HOSTS
from pycluster.runtime.user_lines import (
    USER_SETTING_PREFIX,
    join_args,
    user_line,
    user_name,
    users_in_setting_names,
)
from pycluster.supervisor.connections.probe import CONCURRENT_PROBES_MAX, Target, execute, reply_to_dict
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.member_names import member_display_name
from pycluster.supervisor.settings.settings import SECRET_SETTING_NAMES

PER_NODE_SETTINGS = frozenset(
    {"port", "dir", "logfile", "pidfile", "cluster-announce-port", "replica-announce-port"}
)
"""Settings that differ on every node. They are shown only when requested by exact name."""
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


def query_settings(
    config: ClusterConfig, cluster_map: ClusterMap, patterns: Sequence[str]
) -> tuple[list[ObservedSetting], list[str]]:
    """Query all nodes for settings. Return the settings and the names of unreachable nodes. Blocks."""
    replies = _query_all(config, cluster_map, ("CONFIG", "GET", *patterns))
    answers = {
        node: {name: str(value) for name, value in reply_to_dict(reply).items()}
        for node, reply in replies.items()
        if reply is not None
    }
    common = {
        each.name: _normalize(each.name, each.value)
        for each in cluster_map.settings.entries
        if not each.name.startswith(USER_SETTING_PREFIX)
    }
    found = sorted({name for answer in answers.values() for name in answer})
    observed = [
        _summarize(name, answers, common)
        for name in found
        if name not in PER_NODE_SETTINGS or name in patterns
    ]
    return observed, [node for node, reply in replies.items() if reply is None]


def query_users(config: ClusterConfig, cluster_map: ClusterMap) -> tuple[list[ObservedSetting], list[str]]:
    """Like `query_settings`, for users. Each value is an ACL file line, or empty for a deleted user."""
    replies = _query_all(config, cluster_map, ("ACL", "LIST"))
    answers = {
        node: {user_name(line): line for line in map(_user_line, reply)}
        for node, reply in replies.items()
        if reply is not None
    }
    common = {
        join_args([name]): f"{join_args([name])} {each.value}" if each.value else ""
        for each in cluster_map.settings.entries
        for name in users_in_setting_names([each.name])
    }
    found = sorted({name for answer in answers.values() for name in answer})
    return [_summarize(name, answers, common) for name in found], [
        node for node, reply in replies.items() if reply is None
    ]


def _user_line(entry: str) -> str:
    """Convert one entry of ACL LIST. It remains one user even if a rule contains a newline."""
    return user_line(entry.removeprefix("user ").split(" "))


def _summarize(
    name: str, answers: Mapping[str, Mapping[str, str]], common: Mapping[str, str]
) -> ObservedSetting:
    values = {node: answer.get(name, "") for node, answer in answers.items()}
    [(most_common, _count)] = Counter(values.values()).most_common(1)
    value = common.get(name, most_common)
    others = {node: own for node, own in values.items() if own != value}
    if name in SECRET_SETTING_NAMES:
        value, others = (
            value and REDACTED_VALUE,
            {node: own and REDACTED_VALUE for node, own in others.items()},
        )
    return ObservedSetting(name=name, value=value, is_common=name in common, others=others)


def _normalize(name: str, value: str) -> str:
    """Normalize a value as CONFIG GET would. A value that this version cannot parse is returned unchanged."""
    from pycluster.node._engine import read_setting

    try:
        return read_setting(name, value)
    except (LookupError, ValueError):
        return value


def _query_all(
    config: ClusterConfig, cluster_map: ClusterMap, command: tuple[str, ...]
) -> dict[str, list[str] | None]:
    """Send a command to all nodes and return the replies by node name, with None for a failure."""

    def query(member: MemberRecord) -> list[str] | None:
        try:
            [reply] = execute(_target(config, cluster_map, member), [command])
        except OSError:
            return None
        return reply if isinstance(reply, list) else None

    names = [member_display_name(member, config) for member in cluster_map.members]
    with ThreadPoolExecutor(CONCURRENT_PROBES_MAX) as pool:
        return dict(zip(names, pool.map(query, cluster_map.members), strict=True))


def _target(config: ClusterConfig, cluster_map: ClusterMap, member: MemberRecord) -> Target:
    for plan in config.nodes:
        if plan.node_id == member.node_id:
            return Target.for_local_node(config, plan)
    host = member.bus_host if member.host in WILDCARD_HOSTS else member.host
    is_plain = bool(cluster_map.shards_by_id[member.shard_id].plain_port)
    return Target.for_node(config, host, member.port, is_plain=is_plain)
