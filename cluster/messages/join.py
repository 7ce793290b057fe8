"""The messages by which a host joins a cluster."""

import json
from collections.abc import Mapping
from typing import Self

import attrs
from attrs.validators import instance_of

from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.messages.local import message_class
from pycluster.cluster.plan import PlannedNode
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import NodeId, is_counter, is_hex_id, is_host
from pycluster.cluster.wire import LATER, wire_names

NO_SETTINGS: Mapping[str, Mapping[str, str]] = frozendict()
NO_PORTS: Mapping[str, int] = frozendict()


@message_class
@attrs.frozen(kw_only=True)
class ClusterInfoRequest:
    """Requests the cluster's configuration. Any host that knows the cluster secret may send it."""

    wire_name = "ClusterQuestion"


@message_class
@wire_names(cluster_map="charter", encrypted_secrets="hidden", generates_certificates="makes_certificates")
@attrs.frozen(kw_only=True)
class ClusterInfoReply:
    """The reply to `ClusterInfoRequest`.

    Attributes:
        cluster_map: The latest cluster map that the replying host knows.
        coordinator: The current coordinator, to which all change requests must be sent.
        replicas: The number of replicas per primary that the cluster was created with.
        settings: The node settings, by Redis name. Empty on the wire.
        secret: The secret with which nodes authenticate to each other. Empty on the wire.
        encrypted_secrets: `settings` and `secret` as encrypted :class:`ClusterSecrets`. Empty for a host that
            authenticates by password.
        cache: The memory budget that the nodes of a host share. If empty, each node uses its own settings.
        port_settings: The setting overrides for the nodes behind each plain port, by port.
        memcached_ports: The memcached ports, in the format of `cluster.json`.
        generates_certificates: Each host generates its own certificate, which also covers `tls_names`.
        proxy_ports: The proxy ports, in the format of `cluster.json`, with 0 and 1 for booleans.
        proxy_workers: The proxy's threads per port; 0 for the default.
        redis_ports: The timeout in milliseconds of each Redis port. These ports are not in `proxy_ports`.
        cache_ports: Likewise for the cache ports.
        batch_ports: The cache ports with `transactions=batches`. The others have `transactions=per-shard`.
        defaulted: The names in `settings` that hold a default, in the format of `cluster.json`.
    """

    wire_name = "ClusterAnswer"

    cluster_map: ClusterMap
    coordinator: HostId = attrs.field(validator=is_hex_id)
    replicas: int = attrs.field(validator=is_counter)
    settings: Mapping[str, str]
    secret: str = attrs.field(validator=instance_of(str), repr=False)
    encrypted_secrets: bytes = attrs.field(default=b"", repr=False, metadata={LATER: True})
    cache: str = attrs.field(default="", validator=instance_of(str), metadata={LATER: True})
    port_settings: Mapping[str, Mapping[str, str]] = attrs.field(default=NO_SETTINGS, metadata={LATER: True})
    memcached_ports: tuple[Mapping[str, int], ...] = attrs.field(default=(), metadata={LATER: True})
    generates_certificates: bool = attrs.field(default=False, metadata={LATER: True})
    tls_names: tuple[str, ...] = attrs.field(default=(), metadata={LATER: True})
    proxy_ports: tuple[Mapping[str, int], ...] = attrs.field(default=(), metadata={LATER: True})
    proxy_workers: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})
    redis_ports: Mapping[str, int] = attrs.field(default=NO_PORTS, metadata={LATER: True})
    cache_ports: Mapping[str, int] = attrs.field(default=NO_PORTS, metadata={LATER: True})
    defaulted: tuple[str, ...] = attrs.field(default=(), metadata={LATER: True})
    batch_ports: tuple[int, ...] = attrs.field(default=(), metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class ClusterInfoRedirect:
    """A witness's reply to `ClusterInfoRequest`. The sender must query a host with nodes instead.

    A witness has no supervisor, so its configuration lacks the memory budget and all later changes.
    """

    wire_name = "ClusterInfoRedirect"

    cluster_map: ClusterMap


@attrs.frozen(kw_only=True)
class ClusterSecrets:
    """Secrets that are only sent encrypted.

    Attributes:
        secret: The secret with which nodes authenticate to each other.
        bus_secret: The secret with which buses authenticate to each other.
        settings: The settings of the cluster's nodes.
    """

    secret: str = attrs.field(repr=False)
    bus_secret: str = attrs.field(repr=False)
    settings: Mapping[str, str] = attrs.field(factory=dict, repr=False)

    def to_json(self) -> str:
        """Serialize to JSON."""
        return json.dumps(attrs.asdict(self))

    @classmethod
    def from_json(cls, text: str) -> Self:
        """Parse the JSON produced by :meth:`to_json`."""
        return cls(**json.loads(text))


@attrs.frozen(kw_only=True)
class NodeSlots:
    """The slots that a joining primary already owns."""

    node_id: NodeId = attrs.field(validator=is_hex_id)
    slots: tuple[SlotRange, ...]


@message_class
@wire_names(contacted_address="found_at")
@attrs.frozen(kw_only=True)
class JoinRequest:
    """Requests that the sending host and its nodes be added to the cluster.

    `contacted_address` is the address at which the sender reached the receiver, which may not know its own
    address.
    """

    wire_name = "JoinRequest"

    nodes: tuple[PlannedNode, ...]
    slots: tuple[NodeSlots, ...] = ()
    contacted_address: str = attrs.field(default="", validator=is_host)


@message_class
@wire_names(cluster_map="charter", encrypted_secrets="hidden")
@attrs.frozen(kw_only=True)
class JoinReply:
    """The reply to `JoinRequest`: the first cluster map that includes the new host, or an error.

    A host that authenticated by password also receives the cluster's secrets, encrypted in
    `encrypted_secrets`.
    """

    wire_name = "JoinAnswer"

    problem: str = attrs.field(default="", validator=instance_of(str))
    cluster_map: ClusterMap | None = None
    encrypted_secrets: bytes = attrs.field(default=b"", repr=False, metadata={LATER: True})
