"""Recognises proxy ports, which report all shards as one standalone server. No I/O."""

from collections.abc import Mapping

from pycluster.transfer.errors import SourceError, TargetError


def is_proxy(fields: Mapping[str, str]) -> bool:
    """Return whether `fields` are the default INFO of a proxy port."""
    return "proxy_shards" in fields


def is_single_shard_proxy(fields: Mapping[str, str]) -> bool:
    """Return whether `fields` are the default INFO of a Redis port, or of a proxy port for a plain port.

    Such a port reports the replication position and the replicas of its shard, so it can be backed up.
    """
    # Nodes with slots do not report this field.
    return is_proxy(fields) and "node_id" in fields


def reject_proxy_source(fields: Mapping[str, str]) -> None:
    """Raise SourceError if `fields` are the default INFO of a cache port or a proxy port."""
    kind = fields.get("proxy_port_kind", "proxy port")
    if is_proxy(fields) and kind != "Redis port":
        raise SourceError(
            f"the source is a {kind}, which provides no snapshot or replication stream: use a node's port"
        )


def proxy_history_id(fields: Mapping[str, str]) -> str:
    """Return an ID that changes when any primary behind a proxy port restarts or is replaced.

    Raises:
        TargetError: a shard did not report its identity.
    """
    if fields["proxy_shards_reporting"] != fields["proxy_shards"] or "proxy_history_id" not in fields:
        raise TargetError("a shard behind the proxy port is not responding")
    return fields["proxy_history_id"]
