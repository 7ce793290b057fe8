"""``SENTINEL`` emulation on a plain port, for applications that are configured to use Sentinel.

Every master name resolves to the plain port, at the address that the client connected to. That address does
not change on failover, so a cached reply stays valid. A relayed client gets the address that the relay
connected to, on the primary's host.
"""

from collections.abc import Callable

from pycluster.cluster.map.voters import desired_voter_count
from pycluster.cluster.topology import NO_VIEW_YET_ERROR, advertised_ip, advertised_port
from pycluster.cluster.view import WILDCARD_HOSTS, ClusterView, Health, NodeRecord, Role
from pycluster.node._engine import Engine
from pycluster.node.commands.cluster import ClusterState
from pycluster.node.commands.handling import CommandCall, HandlerTable
from pycluster.node.replies import CommandError, CommandReply, PlainValue, SimpleString
from pycluster.runtime.parsing.text import split_on_spaces

MASTER_NAMES_SETTING = "sentinel-master-names"
_IDLE_LINK_FIELDS = {
    "link-pending-commands": "0",
    "link-refcount": "1",
    "last-ping-sent": "0",
    "last-ok-ping-reply": "0",
    "last-ping-reply": "0",
}
"""Sentinel's statistics about its own monitoring links. They are constant, because the buses monitor the
nodes.
"""


class SentinelCommands:
    """Handlers that reply from the node's current view of the cluster."""

    def __init__(self, cluster_state: Callable[[], ClusterState], settings: Engine) -> None:
        self._cluster_state = cluster_state
        self._settings = settings

    def table(self) -> HandlerTable:
        """Return the handlers by command name."""
        return {
            "SENTINEL MASTERS": self.masters,
            "SENTINEL PRIMARIES": self.masters,
            "SENTINEL MASTER": self.master,
            "SENTINEL PRIMARY": self.master,
            "SENTINEL MYID": self.my_id,
            "SENTINEL REPLICAS": self.replicas,
            "SENTINEL SLAVES": self.replicas,
            "SENTINEL SENTINELS": self.sentinels,
            "SENTINEL GET-MASTER-ADDR-BY-NAME": self.get_master_addr_by_name,
            "SENTINEL GET-PRIMARY-ADDR-BY-NAME": self.get_master_addr_by_name,
            "SENTINEL CKQUORUM": self.check_quorum,
        }

    def masters(self, call: CommandCall) -> CommandReply:
        """``SENTINEL MASTERS``: the primary, once for each configured master name."""
        return [self._describe_primary(name, call) for name in master_names(self._settings)]

    def master(self, call: CommandCall) -> CommandReply:
        """``SENTINEL MASTER name``"""
        return self._describe_primary(call.arguments[0], call)

    def my_id(self, _call: CommandCall) -> CommandReply:
        """``SENTINEL MYID``: the ID of this node."""
        return self._me.node_id

    def get_master_addr_by_name(self, call: CommandCall) -> CommandReply:
        """``SENTINEL GET-MASTER-ADDR-BY-NAME name``"""
        me = self._me
        return [_address_for_client(me, me, call), str(me.plain_port)]

    def replicas(self, call: CommandCall) -> CommandReply:
        """``SENTINEL REPLICAS name``: the replicas, each with its own node port."""
        me, cluster_state = self._me, self._cluster_state()
        offsets = cluster_state.offsets()
        replicas = [node for node in cluster_state.replies.view.shard(me.shard_id) if not _is_primary(node)]
        return [self._describe_replica(node, call, offsets.get(node.node_id, 0)) for node in replicas]

    def sentinels(self, call: CommandCall) -> CommandReply:
        """``SENTINEL SENTINELS name``: the plain port of every other host that has a node of this shard."""
        me = self._me
        return [
            {
                "name": node.node_id,
                "ip": _address_for_client(node, me, call),
                "port": str(node.plain_port),
                "runid": node.node_id,
                "flags": _flags(node, "sentinel"),
                **_IDLE_LINK_FIELDS,
                "down-after-milliseconds": self._node_timeout_ms,
                "last-hello-message": "0",
                "voted-leader": "?",
                "voted-leader-epoch": "0",
            }
            for node in _one_node_per_other_host(self._view, me)
        ]

    def check_quorum(self, _call: CommandCall) -> CommandReply:
        """``SENTINEL CKQUORUM name``. The engine rejects the command earlier if this host cannot reach a
        majority of voters.
        """
        usable = 1 + sum(
            node.health is Health.ONLINE for node in _one_node_per_other_host(self._view, self._me)
        )
        return SimpleString(f"OK {usable} usable Sentinels. Quorum and failover authorization can be reached")

    def _describe_primary(self, name: str | bytes, call: CommandCall) -> PlainValue:
        me, view = self._me, self._view
        primary = next(filter(_is_primary, view.shard(me.shard_id)), None)
        other_hosts_count = len(_one_node_per_other_host(view, me))
        replicas = str(len(view.shard(me.shard_id)) - (primary is not None))
        return {
            "name": name,
            "ip": _address_for_client(me, me, call),
            "port": str(me.plain_port),
            "runid": "" if primary is None else primary.run_id or "",
            "flags": "s_down,o_down,master" if primary is None else _flags(primary, "master"),
            **_IDLE_LINK_FIELDS,
            "down-after-milliseconds": self._node_timeout_ms,
            "info-refresh": "0",
            "role-reported": "master",
            "role-reported-time": "0",
            "config-epoch": str(0 if primary is None else primary.config_epoch),
            "num-slaves": replicas,
            "num-other-sentinels": str(other_hosts_count),
            "quorum": str(desired_voter_count(1 + other_hosts_count) // 2 + 1),
            "failover-timeout": self._node_timeout_ms,
            "parallel-syncs": replicas,
        }

    def _describe_replica(self, node: NodeRecord, call: CommandCall, offset: int) -> PlainValue:
        # Report only in-sync replicas as ready: a new replica is empty, so every read from it would miss.
        me, is_linked = self._me, node.health is Health.ONLINE and node.is_synced
        ip, port = _address_for_client(node, me, call), str(advertised_port(node))
        return {
            "name": f"{ip}:{port}",
            "ip": ip,
            "port": port,
            "runid": node.run_id or "",
            "flags": _flags(node, "slave", is_ready=node.is_synced),
            **_IDLE_LINK_FIELDS,
            "down-after-milliseconds": self._node_timeout_ms,
            "info-refresh": "0",
            "role-reported": "slave",
            "role-reported-time": "0",
            "master-link-down-time": "0",
            "master-link-status": "ok" if is_linked else "err",
            "master-host": _address_for_client(me, me, call),
            "master-port": str(me.plain_port),
            "slave-priority": "100",
            "slave-repl-offset": str(offset),
            "replica-announced": "1",
        }

    @property
    def _view(self) -> ClusterView:
        return self._cluster_state().replies.view

    @property
    def _me(self) -> NodeRecord:
        """This node's record. Raises `CommandError` while its shard is unknown."""
        cluster_state = self._cluster_state()
        if not cluster_state.has_view or cluster_state.has_left:
            raise CommandError(f"CLUSTERDOWN {NO_VIEW_YET_ERROR}")
        return cluster_state.replies.me

    @property
    def _node_timeout_ms(self) -> str:
        name = "cluster-node-timeout"
        return self._settings.config_get(name)[name]


def master_names(settings: Engine) -> list[str]:
    """Return the master names under which applications look up the primary."""
    return split_on_spaces(settings.config_get(MASTER_NAMES_SETTING)[MASTER_NAMES_SETTING])


def client_independent_address(node: NodeRecord) -> str:
    """Return an address of `node` that is valid for every client, or an empty string if none is known."""
    return advertised_ip(node) or ("" if node.bus_host in WILDCARD_HOSTS else node.bus_host)


def _address_for_client(node: NodeRecord, me: NodeRecord, call: CommandCall) -> str:
    """Return a node's address for this client. For a local node, this is the address that the client
    connected to.
    """
    # A Unix socket connection has no IP address, but its client is on this host.
    local_address = call.local_address or advertised_ip(me) or ("::1" if me.host == "::" else "127.0.0.1")
    if _bus_address(node) == _bus_address(me):
        return node.announced.ip or local_address
    return client_independent_address(node) or local_address


def _bus_address(node: NodeRecord) -> tuple[str, int]:
    return node.bus_host, node.bus_port


def _one_node_per_other_host(view: ClusterView, me: NodeRecord) -> list[NodeRecord]:
    """Return one node of the shard per host, excluding this host."""
    # Online nodes sort last and win, so a host is reported down only if all of its nodes are.
    nodes = sorted(view.shard(me.shard_id), key=lambda node: node.health is Health.ONLINE)
    return [
        node
        for host, node in {_bus_address(node): node for node in nodes}.items()
        if host != _bus_address(me)
    ]


def _is_primary(node: NodeRecord) -> bool:
    return node.role is Role.PRIMARY


def _flags(node: NodeRecord, role: str, *, is_ready: bool = True) -> str:
    """Return the flags in Sentinel's format. Clients skip nodes that are flagged as down."""
    match node.health:
        case Health.ONLINE if is_ready:
            return role
        case Health.ONLINE | Health.PFAIL:
            return f"s_down,{role}"
        case _:
            return f"s_down,o_down,{role},disconnected"
