"""Converts a host's config to and from the contents of `cluster.json`."""

from typing import Any

import attrs

from pycluster.node.proxy.spec import ProxyPort
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, ClusterWideValue, NodePlan
from pycluster.supervisor.configuration.port_records import memcached_records, proxy_records, read_ports
from pycluster.supervisor.directory.config_format import CONFIG_FORMAT_VERSION
from pycluster.supervisor.wording import join_truncated

_REQUIRED_FIELDS = frozenset(
    (
        "cluster_id",
        "secret",
        "host",
        "bind",
        "port",
        "replicas",
        "nodes",
        "settings",
        "defaulted",
        "log_format",
    )
)
_REQUIRED_NODE_FIELDS = frozenset(("node_id", "port", "replica_of"))


def to_plain(config: ClusterConfig) -> dict[str, Any]:
    """Serialize a config for `cluster.json`."""
    fields = attrs.asdict(config)
    del fields["ports"], fields["supervisor_pid"], fields["common_version"]
    fields["settings"] = fields.pop("given")
    fields["nodes"] = [_without_defaults(plan, _REQUIRED_NODE_FIELDS) for plan in fields.pop("nodes")]
    fields["relayed_ports"] = config.relayed_ports
    fields["memcached_ports"] = [*map(attrs.asdict, memcached_records(config.ports.values()))]
    fields["proxy_ports"] = ProxyPort.serialize_all(proxy_records(config.ports.values()))
    return {"format": CONFIG_FORMAT_VERSION, **_without_defaults(fields, _REQUIRED_FIELDS)}


def _without_defaults(fields: dict[str, Any], required: frozenset[str]) -> dict[str, Any]:
    """Omit the optional fields that have default values, because older versions reject them."""
    return {key: value for key, value in fields.items() if key in required or value}


def from_plain(fields: Any) -> ClusterConfig:
    """Parse the contents of `cluster.json`. Raises `ValueError`, `KeyError` or `TypeError` if they are
    invalid for this version.
    """
    if not isinstance(fields, dict) or fields.pop("format", None) != CONFIG_FORMAT_VERSION:
        raise ValueError(f"expected format {CONFIG_FORMAT_VERSION}")
    relayed, memcached, proxied = (
        fields.pop(f"{name}_ports", ()) for name in ("relayed", "memcached", "proxy")
    )
    if unknown := sorted(fields.keys() - {field.alias for field in attrs.fields(ClusterConfig)}):
        # Fields with default values are omitted, so the cluster depends on any unknown field that is present.
        raise ValueError(f"it contains {join_truncated(unknown)}, which requires a newer version")
    nodes = tuple(NodePlan(**plan) for plan in fields.pop("nodes"))
    plain_ports = (*(plan.plain_port for plan in nodes if plan.plain_port), *relayed)
    ports = read_ports(plain_ports, memcached, proxied)
    common = {name: ClusterWideValue(**each) for name, each in fields.pop("common", {}).items()}
    fields |= {name: tuple(fields.get(name, ())) for name in ("defaulted", "tls_names")}
    return ClusterConfig(nodes=nodes, ports=ports, common=common, **fields)
