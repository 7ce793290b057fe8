"""The part of a cluster that is on this host, as ``cluster.json`` has it."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

import attrs

from pycluster.cluster.plan import assign_roles
from pycluster.runtime import clock
from pycluster.runtime.bind import main_host, parse_bind
from pycluster.runtime.logs import LogFormat
from pycluster.runtime.own_tls_files import FOLDER_NAME, files_in
from pycluster.runtime.user_lines import COMMON_USER, USERS, with_rules
from pycluster.supervisor.directory.config_format import FORMAT
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.settings.memcached_ports import MemcachedPort
from pycluster.supervisor.settings.settings import (
    STOP_WRITES,
    hash_passwords,
    saving_defaults,
    with_other_parts,
)
from pycluster.supervisor.settings.users import with_users
from pycluster.supervisor.wording import few

if TYPE_CHECKING:
    from pycluster.cluster.charter.common_settings import CommonSettings

TLS_AUTH_CLIENTS = "tls-auth-clients"


def settings_by_port(settings: Mapping[Any, Mapping[str, str]]) -> dict[int, dict[str, str]]:
    """Settings of plain ports by their numbers, which JSON has as texts."""
    return {int(port): dict(own) for port, own in settings.items() if own}


@attrs.frozen(kw_only=True)
class CommonValue:
    """A setting that the cluster gives all nodes of all hosts, and the charter's version that did so."""

    value: str = attrs.field(repr=False)
    version: int


def _common_values(common: Mapping[str, Any]) -> dict[str, CommonValue]:
    return {
        name: each if isinstance(each, CommonValue) else CommonValue(**each) for name, each in common.items()
    }


def _names(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(names)


@attrs.frozen(kw_only=True)
class NodePlan:
    """A node as it was planned. Roles may have changed since; ids and ports never do.

    ``plain_port`` is the one in front of its shard; 0 in a node with slots. A node that ``is_leaving`` is
    being removed: it does not start any more, and the next supervisor continues the removal.
    """

    node_id: str
    port: int
    replica_of: str | None = None
    plain_port: int = 0
    is_leaving: bool = False

    @property
    def name(self) -> str:
        """The node's name for people: its port."""
        return str(self.port)


@attrs.frozen(kw_only=True)
class ClusterConfig:
    """What ``cluster.json`` says.

    Nodes listen on the addresses of ``bind``, and are reached at ``host``, which is one of them.

    Ports, ids and the number of replicas are fixed when a cluster is made; the rest changes with what a
    later `up` asks for. ``defaulted`` names settings that were not given.
    ``nodes_first`` is how many nodes with slots there were at first; 0: as many as now.
    Other hosts reach the bus at ``bus_port``, 0 if nowhere, and this host at ``announce_host``, if that is
    another one than ``host``. ``relayed_ports`` are the plain ports whose data is on other hosts alone. Buses
    know each other by ``bus_secret``, and nodes by ``secret``. While the cluster changes these, each has a
    second line: the one before, which others may still have. Nodes that know the password of those of a
    cluster that ``takes_guests`` may join it. `/metrics` is served at ``metrics_port``, 0 if nowhere,
    and the console at ``console_port`` of ``console_bind``, which is loopback if empty.
    ``cache`` is the memory that its nodes share here, a size or a part such as ``60%``; empty: each has what
    the settings say. ``port_settings`` are what nodes behind a plain port have of their own, by port.
    ``given`` (``settings`` in the file) is what `up` was given on this host, and ``common`` what `config set`
    has given all hosts, as far as this one has followed: that counts more.
    ``memcached_ports`` are ports for memcached's clients.
    A host that ``makes_certificates`` has files for TLS in its own directory; ``tls_names`` are names by
    which clients call it beside its addresses.
    ``supervisor_pid`` is not stored. It names the running supervisor, whose cgroup determines the available
    memory; None means that this process is the supervisor or would become it.
    """

    cluster_id: str
    secret: str = attrs.field(repr=False)
    host: str
    bind: str = attrs.Factory(lambda self: self.host, takes_self=True)
    port: int
    replicas: int
    nodes: tuple[NodePlan, ...]
    given: dict[str, str] = attrs.field(factory=dict, converter=hash_passwords, alias="settings")
    defaulted: tuple[str, ...] = ()
    log_format: LogFormat = "text"
    nodes_first: int = 0
    bus_port: int = 0
    bus_secret: str = attrs.field(default="", repr=False)
    announce_host: str = ""
    relayed_ports: tuple[int, ...] = ()
    takes_guests: bool = False
    metrics_port: int = 0
    console_port: int = 0
    console_bind: str = ""
    cache: str = ""
    port_settings: dict[int, dict[str, str]] = attrs.field(factory=dict, converter=settings_by_port)
    common: dict[str, CommonValue] = attrs.field(factory=dict, converter=_common_values)
    makes_certificates: bool = False
    tls_names: tuple[str, ...] = attrs.field(default=(), converter=_names)
    supervisor_pid: int | None = attrs.field(default=None, eq=False)

    @cached_property
    def settings(self) -> dict[str, str]:
        """The settings of this host's nodes, but for those that depend on the node."""
        settings = dict(self.given)
        if "save" in self.common and STOP_WRITES in self.defaulted:
            # As in :meth:`with_settings`.
            settings[STOP_WRITES] = "yes"
        rules: dict[str, str] = {}
        for name, each in self.common.items():
            if name.startswith(COMMON_USER):
                rules[name.removeprefix(COMMON_USER)] = each.value
            else:
                settings[name] = each.value
        if rules:
            settings[USERS] = with_rules(settings.get(USERS, ""), rules)
        return settings

    memcached_ports: tuple[MemcachedPort, ...] = ()

    @classmethod
    def new(
        cls,
        *,
        host: str,
        port: int,
        nodes: int,
        replicas: int,
        settings: dict[str, str],
        log_format: LogFormat,
    ) -> Self:
        """Plan a cluster of ``nodes`` nodes with new ids, on ports from ``port`` on, primaries first.

        ``host`` are the addresses to listen on, as ``--bind`` gives them.

        Raises:
            PlanError: ``nodes`` does not divide into shards of ``1 + replicas``.
        """
        defaults = saving_defaults(settings)
        ids = [clock.new_node_id() for _ in range(nodes)]
        roles = assign_roles(nodes, replicas)
        plans = (
            NodePlan(node_id=node_id, port=port + index, replica_of=None if primary is None else ids[primary])
            for index, (node_id, primary) in enumerate(zip(ids, roles, strict=True))
        )
        return cls(
            cluster_id=clock.new_node_id(),
            secret=clock.new_secret(),
            host=main_host(host),
            bind=host,
            port=port,
            replicas=replicas,
            nodes=tuple(plans),
            settings={**defaults, **settings},
            defaulted=tuple(name for name in defaults if name not in settings),
            log_format=log_format,
        )

    def with_plain_port(self, plain_port: int, ports: Sequence[int], *, owner: str | None = None) -> Self:
        """The cluster with nodes behind one more plain port; their own ports are ``ports``.

        They are a new shard, or replicas of its ``owner`` on another host.
        """
        ids = [clock.new_node_id() for _ in ports]
        primary = owner or ids[0]
        plans = tuple(
            NodePlan(
                node_id=node_id,
                port=port,
                replica_of=None if node_id == primary else primary,
                plain_port=plain_port,
            )
            for node_id, port in zip(ids, ports, strict=True)
        )
        return self._with((*self.nodes, *plans))

    def with_nodes(self, plans: Iterable[NodePlan]) -> Self:
        """The cluster with more nodes, or with other plans for its present ones."""
        changed = {plan.node_id: plan for plan in (*self.nodes, *plans)}
        return self._with(changed.values())

    def without_nodes(self, node_ids: Collection[str]) -> Self:
        """The cluster without some of its nodes."""
        return self._with(plan for plan in self.nodes if plan.node_id not in node_ids)

    def without_shards(self, plain_ports: Collection[int]) -> Self:
        """The cluster after the shards behind these ports have ended, with all their nodes."""
        return attrs.evolve(
            self,
            relayed_ports=tuple(port for port in self.relayed_ports if port not in plain_ports),
            memcached_ports=tuple(
                each for each in self.memcached_ports if each.plain_port not in plain_ports
            ),
            port_settings={port: own for port, own in self.port_settings.items() if port not in plain_ports},
        )

    def _with(self, plans: Iterable[NodePlan]) -> Self:
        nodes_first = self.nodes_first or len(self.sharded_nodes)
        changed = attrs.evolve(self, nodes=tuple(plans), relayed_ports=())
        # A port's data still exists elsewhere when the last copy here is removed.
        relayed_ports = tuple(port for port in self.plain_ports if port not in changed.plain_ports)
        changed = attrs.evolve(changed, relayed_ports=relayed_ports)
        return attrs.evolve(
            changed, nodes_first=0 if nodes_first == len(changed.sharded_nodes) else nodes_first
        )

    @property
    def staying_nodes(self) -> tuple[NodePlan, ...]:
        """The nodes that are not being removed."""
        return tuple(plan for plan in self.nodes if not plan.is_leaving)

    @property
    def public_host(self) -> str:
        """The address of this host that clients and other hosts are told."""
        return self.announce_host or self.host

    @property
    def plain_ports(self) -> tuple[int, ...]:
        """The ports by which shards without slots are known; memcached's clients may have theirs alone."""
        ports = (plan.plain_port for plan in self.nodes if plan.plain_port)
        return tuple(dict.fromkeys((*ports, *self.relayed_ports)))

    @property
    def open_plain_ports(self) -> tuple[int, ...]:
        """The same without those of memcached's clients, and those whose nodes are leaving."""
        leaving = {plan.plain_port for plan in self.nodes if plan.is_leaving}
        staying = {plan.plain_port for plan in self.staying_nodes}
        ended = {*(leaving - staying), *self.caches_of_memcached}
        return tuple(port for port in self.plain_ports if port not in ended)

    @property
    def caches_of_memcached(self) -> tuple[int, ...]:
        """Those of them that are for memcached's clients alone."""
        return tuple(each.port for each in self.memcached_ports if each.is_own)

    @property
    def open_to_memcached(self) -> tuple[MemcachedPort, ...]:
        """The ports of memcached's clients, without those whose nodes are leaving."""
        leaving = {plan.plain_port for plan in self.nodes if plan.is_leaving}
        return tuple(each for each in self.memcached_ports if not (each.is_own and each.port in leaving))

    @property
    def shared_ports(self) -> tuple[int, ...]:
        """All ports whose listening sockets several processes have, in front of shards without slots."""
        return tuple(dict.fromkeys((*self.plain_ports, *(each.port for each in self.memcached_ports))))

    def ports_before(self, plain_port: int) -> tuple[int, ...]:
        """The ports by which clients come to a shard without slots; none for 0."""
        doors = (each.port for each in self.memcached_ports if each.plain_port == plain_port)
        return tuple(dict.fromkeys((plain_port, *doors))) if plain_port else ()

    def memcached_databases(self, plain_port: int) -> dict[int, int]:
        """The ports of memcached's clients in front of a shard, each with the database that it leads to."""
        return {each.port: each.database for each in self.memcached_ports if each.plain_port == plain_port}

    @property
    def sharded_nodes(self) -> tuple[NodePlan, ...]:
        """The nodes with slots and their replicas."""
        return tuple(plan for plan in self.nodes if not plan.plain_port)

    def with_settings(self, up_options: Mapping[str, str]) -> Self:
        """The cluster with these settings as well. Files for TLS take the place of those that it makes
        itself."""
        if self.makes_certificates and "tls-cert-file" in up_options:
            return self._without_own_certificate().with_settings(up_options)
        if "save" in up_options and STOP_WRITES in self.defaulted:
            # Whoever asks for saves also gets Redis's rule for failed ones.
            up_options = {STOP_WRITES: "yes", **up_options}
        up_options = with_other_parts(self.given, with_users(self.given, up_options))
        defaulted = tuple(name for name in self.defaulted if name not in up_options)
        cache = "" if "maxmemory" in up_options else self.cache
        return attrs.evolve(self, settings={**self.given, **up_options}, defaulted=defaulted, cache=cache)

    def with_own_certificate(self, names: Iterable[str] | None) -> Self:
        """The cluster whose hosts make their certificates, for these names too; None: for those as before.

        Clients need none of their own, unless the settings say so.
        """
        names = self.tls_names if names is None else names
        if self.makes_certificates:
            return attrs.evolve(self, tls_names=names)
        given, defaulted = dict(self.given), self.defaulted
        if TLS_AUTH_CLIENTS not in given:
            given[TLS_AUTH_CLIENTS], defaulted = "optional", (*defaulted, TLS_AUTH_CLIENTS)
        return attrs.evolve(
            self, settings=given, defaulted=defaulted, makes_certificates=True, tls_names=names
        )

    def _without_own_certificate(self) -> Self:
        """The same with no certificate at all."""
        ended = {*files_in(Path()), *({TLS_AUTH_CLIENTS} & {*self.defaulted})}
        return attrs.evolve(
            self,
            settings={name: value for name, value in self.given.items() if name not in ended},
            defaulted=tuple(name for name in self.defaulted if name not in ended),
            makes_certificates=False,
            tls_names=(),
        )

    def in_folder(self, folder: Path) -> Self:
        """The cluster with its own files for TLS where they are if this is its directory."""
        if not self.makes_certificates:
            return self
        return attrs.evolve(self, settings={**self.given, **files_in(folder / FOLDER_NAME)})

    @property
    def certificate_names(self) -> tuple[str, ...]:
        """By which clients call this host, if it makes its own certificate; otherwise none."""
        if not self.makes_certificates:
            return ()
        announced = (self.settings.get(f"cluster-announce-{kind}", "") for kind in ("ip", "hostname"))
        listens = (each.host for each in parse_bind(self.bind))
        names = (self.public_host, *listens, self.console_bind, *announced, *self.tls_names)
        return tuple(dict.fromkeys(name for name in names if name))

    def with_common(self, common: "CommonSettings") -> Self:
        """The cluster whose charter gives all nodes these settings."""
        entries = common.entries
        return self.with_common_values(
            {each.name: CommonValue(value=each.value, version=each.version) for each in entries}
        )

    def with_common_values(self, common: Mapping[str, CommonValue]) -> Self:
        """The same, in the form that this file has."""
        return attrs.evolve(self, common=common)

    def with_common_change(self, given: Mapping[str, str], taken_back: Collection[str] = ()) -> Self:
        """Preview a change of the cluster-wide settings that is not committed yet."""
        kept = {name: each for name, each in self.common.items() if name not in taken_back}
        new = {name: CommonValue(value=value, version=0) for name, value in given.items()}
        return self.with_common_values(kept | new)

    def with_cache(self, cache: str, *, keeps_policy: bool = False) -> Self:
        """The cluster whose nodes share so much memory here, in place of what each was given; "0": none.

        A policy that evicts nothing stays only if it ``keeps_policy``.
        """
        if cache == "0":
            return attrs.evolve(self, cache="")
        settings = {name: value for name, value in self.given.items() if name != "maxmemory"}
        if settings.get("maxmemory-policy") == "noeviction" and not keeps_policy:
            del settings["maxmemory-policy"]
        return attrs.evolve(self, settings=settings, cache=cache)

    def with_port_settings(self, port_settings: Mapping[int, Mapping[str, str]]) -> Self:
        """The cluster with these settings behind plain ports as well; an empty one is taken back."""
        ports = {**self.port_settings}
        for port, given in port_settings.items():
            own = {**ports.get(port, {}), **given}
            ports[port] = {name: value for name, value in own.items() if value}
        return attrs.evolve(self, port_settings=ports)

    @property
    def saves_on_stop(self) -> bool:
        """Whether nodes save their data before they end: they do if there are save points."""
        return bool(self.settings.get("save", "").strip())

    @property
    def has_files(self) -> bool:
        """Whether nodes have files with their data, which they load before they serve."""
        return self.saves_on_stop or self.settings.get("appendonly") == "yes"

    @property
    def was_made_to_forget(self) -> bool:
        """Whether nodes save nothing although nobody asked for that: earlier versions made such clusters."""
        return "save" not in self.settings and not self.has_files

    def node(self, name: str) -> NodePlan:
        """Find a node by its port or address, its id, or the beginning of an id.

        Raises:
            InputError: no node or more than one is meant.
        """
        names = {plan: (plan.name, plan.node_id, f"{self.public_host}:{plan.port}") for plan in self.nodes}
        found = [plan for plan in self.nodes if name in names[plan]]
        if not found and len(name) >= 8:
            found = [plan for plan in self.nodes if plan.node_id.startswith(name)]
        if len(found) != 1:
            known = (
                f"the nodes are {few([plan.name for plan in self.nodes])}" if self.nodes else "there is none"
            )
            there = " (one of another host has to be named there)" if ":" in name else ""
            raise InputError(f"no node {name!r} here; {known}{there}")
        return found[0]


def to_plain(config: ClusterConfig) -> dict[str, Any]:
    """The contents of ``cluster.json`` for a cluster."""
    nodes = [_without_defaults(attrs.asdict(plan), *_LATER_IN_NODES) for plan in config.nodes]
    fields = attrs.asdict(config)
    fields["settings"] = fields.pop("given")
    del fields["supervisor_pid"]
    return {"format": FORMAT, **_without_defaults(fields, *_LATER), "nodes": nodes}


_LATER = (
    "nodes_first",
    "bus_port",
    "bus_secret",
    "announce_host",
    "relayed_ports",
    "takes_guests",
    "metrics_port",
    "console_port",
    "console_bind",
    "cache",
    "port_settings",
    "common",
    "memcached_ports",
    "makes_certificates",
    "tls_names",
)
_LATER_IN_NODES = ("plain_port", "is_leaving")


def _without_defaults(fields: dict[str, Any], *names: str) -> dict[str, Any]:
    """Leave out fields with default values that earlier versions do not know."""
    return {key: value for key, value in fields.items() if key not in names or value}


def from_plain(fields: Any) -> ClusterConfig:
    """Read the contents of ``cluster.json``; raises ValueError, KeyError or TypeError if they are not valid
    here."""
    if not isinstance(fields, dict) or fields.pop("format", None) != FORMAT:
        raise ValueError(f"format {FORMAT} expected")
    if unknown := sorted(fields.keys() - {field.alias for field in attrs.fields(ClusterConfig)}):
        # Fields at their defaults are left out, so an unknown field is one that the cluster needs.
        raise ValueError(f"it has {few(unknown)}, which only a later version knows")
    nodes = tuple(NodePlan(**plan) for plan in fields.pop("nodes"))
    defaulted, relayed_ports = (tuple(fields.pop(name, ())) for name in ("defaulted", "relayed_ports"))
    return ClusterConfig(
        nodes=nodes,
        defaulted=defaulted,
        relayed_ports=relayed_ports,
        memcached_ports=MemcachedPort.read_all(fields.pop("memcached_ports", ())) or (),
        **fields,
    )
