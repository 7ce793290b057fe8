"""``SENTINEL`` behind a plain port, for programs whose configuration names sentinels.

Every name of a master means the plain port, at the address that the client has asked at. That is the same
before and after a failover, so an answer from before is right, too. A client that a relay has brought is told
the address that the relay has come to, on the owner's host.
"""

from collections.abc import Callable
from typing import Protocol

from pycluster.cluster.charter.voters import wanted_count
from pycluster.cluster.topology import NOT_HEARD, shown_ip, shown_port
from pycluster.cluster.view import WILDCARD_HOSTS, ClusterView, Health, NodeRecord, Role
from pycluster.node.answers import Answer, CommandError, Plain, Simple
from pycluster.node.commands.cluster import Standing
from pycluster.node.commands.handling import Call, Table
from pycluster.runtime.text import words_of

NAMES_SETTING = "sentinel-master-names"
_UNSEEN = {
    "link-pending-commands": "0",
    "link-refcount": "1",
    "last-ping-sent": "0",
    "last-ok-ping-reply": "0",
    "last-ping-reply": "0",
}
"""What Sentinel says of its own connections. Here the buses watch nodes, and nothing is ever pending."""


class Settings(Protocol):
    """The part of the engine that knows the settings."""

    def config_get(self, pattern: str) -> dict[str, str]:
        """As ``Engine.config_get``."""


class SentinelCommands:
    """Handlers that answer from what the node knows at the time of each call."""

    def __init__(self, standing: Callable[[], Standing], settings: Settings) -> None:
        self._standing = standing
        self._settings = settings

    def table(self) -> Table:
        """The handlers by name."""
        return {
            "SENTINEL MASTERS": self.masters,
            "SENTINEL PRIMARIES": self.masters,
            "SENTINEL MASTER": self.master,
            "SENTINEL PRIMARY": self.master,
            "SENTINEL MYID": self.my_id,
            "SENTINEL REPLICAS": self.replicas,
            "SENTINEL SLAVES": self.replicas,
            "SENTINEL SENTINELS": self.sentinels,
            "SENTINEL GET-MASTER-ADDR-BY-NAME": self.address,
            "SENTINEL GET-PRIMARY-ADDR-BY-NAME": self.address,
            "SENTINEL CKQUORUM": self.check_quorum,
        }

    def masters(self, call: Call) -> Answer:
        """``SENTINEL MASTERS``: the primary, once for each name of the setting."""
        return [self._primary(name, call) for name in master_names(self._settings)]

    def master(self, call: Call) -> Answer:
        """``SENTINEL MASTER name``"""
        return self._primary(call.arguments[0], call)

    def my_id(self, _call: Call) -> Answer:
        """``SENTINEL MYID``: the ID of this node."""
        return self._me.node_id

    def address(self, call: Call) -> Answer:
        """``SENTINEL GET-MASTER-ADDR-BY-NAME name``"""
        me = self._me
        return [_address(me, me, call), str(me.plain_port)]

    def replicas(self, call: Call) -> Answer:
        """``SENTINEL REPLICAS name``: the nodes that only follow, each at the port of its own."""
        me, standing = self._me, self._standing()
        offsets = standing.offsets()
        replicas = [node for node in standing.replies.view.shard(me.shard_id) if not _leads(node)]
        return [self._replica(node, call, offsets.get(node.node_id, 0)) for node in replicas]

    def sentinels(self, call: Call) -> Answer:
        """``SENTINEL SENTINELS name``: the plain port of each other host that has a copy."""
        me = self._me
        return [
            {
                "name": node.node_id,
                "ip": _address(node, me, call),
                "port": str(node.plain_port),
                "runid": node.node_id,
                "flags": _flags(node, "sentinel"),
                **_UNSEEN,
                "down-after-milliseconds": self._node_timeout_ms,
                "last-hello-message": "0",
                "voted-leader": "?",
                "voted-leader-epoch": "0",
            }
            for node in _on_other_hosts(self._view, me)
        ]

    def check_quorum(self, _call: Call) -> Answer:
        """``SENTINEL CKQUORUM name``: the engine has refused it if this host cannot reach most voters."""
        usable = 1 + sum(node.health is Health.ONLINE for node in _on_other_hosts(self._view, self._me))
        return Simple(f"OK {usable} usable Sentinels. Quorum and failover authorization can be reached")

    def _primary(self, name: str | bytes, call: Call) -> Plain:
        me, view = self._me, self._view
        primary = next(filter(_leads, view.shard(me.shard_id)), None)
        others = len(_on_other_hosts(view, me))
        replicas = str(len(view.shard(me.shard_id)) - (primary is not None))
        return {
            "name": name,
            "ip": _address(me, me, call),
            "port": str(me.plain_port),
            "runid": "" if primary is None else primary.run_id or "",
            "flags": "s_down,o_down,master" if primary is None else _flags(primary, "master"),
            **_UNSEEN,
            "down-after-milliseconds": self._node_timeout_ms,
            "info-refresh": "0",
            "role-reported": "master",
            "role-reported-time": "0",
            "config-epoch": str(0 if primary is None else primary.config_epoch),
            "num-slaves": replicas,
            "num-other-sentinels": str(others),
            "quorum": str(wanted_count(1 + others) // 2 + 1),
            "failover-timeout": self._node_timeout_ms,
            "parallel-syncs": replicas,
        }

    def _replica(self, node: NodeRecord, call: Call, offset: int) -> Plain:
        # One that has just started is empty, and clients that read there would miss every key.
        me, is_linked = self._me, node.health is Health.ONLINE and node.counts
        ip, port = _address(node, me, call), str(shown_port(node))
        return {
            "name": f"{ip}:{port}",
            "ip": ip,
            "port": port,
            "runid": node.run_id or "",
            "flags": _flags(node, "slave", is_ready=node.counts),
            **_UNSEEN,
            "down-after-milliseconds": self._node_timeout_ms,
            "info-refresh": "0",
            "role-reported": "slave",
            "role-reported-time": "0",
            "master-link-down-time": "0",
            "master-link-status": "ok" if is_linked else "err",
            "master-host": _address(me, me, call),
            "master-port": str(me.plain_port),
            "slave-priority": "100",
            "slave-repl-offset": str(offset),
            "replica-announced": "1",
        }

    @property
    def _view(self) -> ClusterView:
        return self._standing().replies.view

    @property
    def _me(self) -> NodeRecord:
        """This node; raises CommandError while it does not know its shard."""
        standing = self._standing()
        if not standing.heard or standing.has_left:
            raise CommandError(f"CLUSTERDOWN {NOT_HEARD}")
        return standing.replies.me

    @property
    def _node_timeout_ms(self) -> str:
        name = "cluster-node-timeout"
        return self._settings.config_get(name)[name]


def master_names(settings: Settings) -> list[str]:
    """The names under which programs look for the primary."""
    return words_of(settings.config_get(NAMES_SETTING)[NAMES_SETTING])


def known_address(node: NodeRecord) -> str:
    """The address of a node for whoever asks; empty if only the one that a client has used is known."""
    return shown_ip(node) or ("" if node.bus_host in WILDCARD_HOSTS else node.bus_host)


def _address(node: NodeRecord, me: NodeRecord, call: Call) -> str:
    """The address of a node for this client: on this host, the one that it has come to."""
    # A Unix socket has no address, and its client is on this host.
    here = call.local_address or shown_ip(me) or ("::1" if me.host == "::" else "127.0.0.1")
    if _host(node) == _host(me):
        return node.announced.ip or here
    return known_address(node) or here


def _host(node: NodeRecord) -> tuple[str, int]:
    return node.bus_host, node.bus_port


def _on_other_hosts(view: ClusterView, me: NodeRecord) -> list[NodeRecord]:
    """One node of the shard for each other host that has any."""
    # The last one counts, so a host is down if all of its nodes are.
    nodes = sorted(view.shard(me.shard_id), key=lambda node: node.health is Health.ONLINE)
    return [node for host, node in {_host(node): node for node in nodes}.items() if host != _host(me)]


def _leads(node: NodeRecord) -> bool:
    return node.role is Role.PRIMARY


def _flags(node: NodeRecord, role: str, *, is_ready: bool = True) -> str:
    """The flags as Sentinel writes them; clients pass over those that are down."""
    match node.health:
        case Health.ONLINE if is_ready:
            return role
        case Health.ONLINE | Health.PFAIL:
            return f"s_down,{role}"
        case _:
            return f"s_down,o_down,{role},disconnected"
