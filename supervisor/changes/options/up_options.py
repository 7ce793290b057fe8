"""The options of `up`, and how they create or change a cluster config."""

from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Self

import attrs

from pycluster.cluster.map.placement import Placement
from pycluster.cluster.plan import PlanError
from pycluster.cluster.view import NODE_COUNT_MAX
from pycluster.runtime.bind import main_host
from pycluster.runtime.reporting import logs
from pycluster.runtime.zones import zone_of
from pycluster.supervisor.changes.checks.databases import CLUSTER_DATABASES, DATABASES_DEFAULT
from pycluster.supervisor.changes.checks.ports import check_port_range, with_http_ports
from pycluster.supervisor.changes.joining import JoiningHost
from pycluster.supervisor.changes.observation import Observation
from pycluster.supervisor.changes.options.duty_options import BackupOptions, FollowerRequest
from pycluster.supervisor.changes.options.host_options import HostOptions, check_bus_port_conflict
from pycluster.supervisor.changes.options.placement_options import (
    PlacementOptions,
    describe_replicas_mismatch,
)
from pycluster.supervisor.changes.options.port_requests import apply_ports
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.open_users import PROTECTED_DEFAULT_MARK
from pycluster.supervisor.configuration.persistence_defaults import SAVE_RULE_MARK, SHARD_DEFAULTS_MARK
from pycluster.supervisor.configuration.ports import Port, PortKind
from pycluster.supervisor.configuration.supplies import Supplies
from pycluster.supervisor.configuration.tls_settings import TLS_FILE_SETTINGS
from pycluster.supervisor.configuration.topology import settings_by_port
from pycluster.supervisor.directory.node_settings import with_recorded_stores
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.hints import BIND_DEFAULT, format_command

NODES_DEFAULT = 6
REPLICAS_DEFAULT = 1
PORT_DEFAULT = 7000
ACK_REPLICAS_MAX = 255
NO_REMOTE_PRIMARIES: Mapping[int, str] = frozendict()
LOG_FORMAT_DEFAULT: logs.LogFormat = "text"


@attrs.frozen(kw_only=True)
class UpOptions:
    """The options that the user passed. An omitted option is None.

    Attributes:
        ports: The client ports to open, change and close.
        proxy_workers: The proxy's threads per port; 0 for the default.
        port_settings: Setting overrides for the nodes of each plain port.
        client_settings: Values of `CONFIG SET` to restore, by `PortEntry.name`. None discards a value.
        cache: The memory budget that the nodes share.
        has_auto_nodes: Whether `--nodes` is `auto`, which affects only a new host. `nodes` is then None.
        has_slots: Whether a new cluster starts with all slots assigned.
        makes_certificates: Whether hosts generate their own TLS certificates.
        tls_names: Additional names for the generated certificates.
        follow: The options of the follower.
        is_detached: Whether the command has `--detach`.
        is_restore: Whether the settings come from a backup, and not from a start command.
    """

    nodes: int | None = None
    has_auto_nodes: bool = False
    replicas: int | None = None
    placement: PlacementOptions = attrs.field(factory=PlacementOptions)
    port: int | None = None
    bind: str | None = None
    log_format: logs.LogFormat | None = None
    ports: tuple[Port, ...] = ()
    proxy_workers: int | None = None
    port_settings: Mapping[int, Mapping[str, str]] = attrs.field(factory=dict, converter=settings_by_port)
    client_settings: Mapping[str, str | None] = attrs.field(factory=dict)
    cache: str | None = None
    settings: dict[str, str] = attrs.field(factory=dict)
    hosts: HostOptions = attrs.field(factory=HostOptions)
    has_slots: bool = True
    metrics_port: int | None = None
    console: tuple[str, int] | None = None
    makes_certificates: bool = False
    tls_names: tuple[str, ...] | None = None
    backups: BackupOptions | None = None
    follow: FollowerRequest | None = None
    is_detached: bool = attrs.field(default=False, eq=False)
    is_restore: bool = attrs.field(default=False, eq=False)

    @property
    def has_only_duties(self) -> bool:
        """True if the options concern the backups or the follower, and nothing else."""
        return bool(self.backups or self.follow) and self == UpOptions(
            backups=self.backups, follow=self.follow
        )

    @property
    def opened_ports(self) -> tuple[int, ...]:
        """The ports that these options open. Of the nodes' ports, only the lowest is included."""
        single = (self.port, self.hosts.bus_port, self.metrics_port, self.console[1] if self.console else 0)
        return (*filter(None, single), *(each.number for each in self.ports if not each.is_closed))

    def port_numbers(self, kind: PortKind) -> set[int]:
        """Return the ports of one kind to open or change."""
        return {each.number for each in self.ports if each.kind == kind and not each.is_closed}

    def with_implied_appendonly(self, stored: Collection[str]) -> Self:
        """Add `appendonly no` to `--save ""`, unless that setting is given or among the `stored` names."""
        is_implied = not (
            self.settings.get("save", "unset").strip() or self.is_restore or "appendonly" in stored
        )
        return attrs.evolve(self, settings={"appendonly": "no", **self.settings}) if is_implied else self

    def new_config(self, supplies: Supplies | None = None) -> ClusterConfig:
        """Build the config of a new cluster from these options and the defaults. Raises `InputError` if they
        are invalid.
        """
        nodes = NODES_DEFAULT if self.nodes is None else self.nodes
        replicas = REPLICAS_DEFAULT if self.replicas is None else self.replicas
        supplies = supplies or Supplies()
        port = PORT_DEFAULT if self.port is None else self.port
        check_port_range(port, nodes)
        _check_consistency(self.settings, None if self.hosts.bus_port else replicas, up_options=self.settings)
        for overrides in () if self.hosts.bus_port else self.port_settings.values():
            _check_consistency({**self.settings, **overrides}, replicas, up_options=overrides)
        # Automatic placement adds the missing replicas on the hosts that join.
        awaits_hosts = self.placement.is_auto and bool(self.hosts.bus_port)
        local_replicas = replicas
        while awaits_hosts and local_replicas > 0 and nodes % (local_replicas + 1):
            local_replicas -= 1
        try:
            config = ClusterConfig.new(
                host=self.bind or BIND_DEFAULT,
                port=port,
                nodes=nodes,
                replicas=local_replicas,
                settings=self.settings,
                log_format=self.log_format or LOG_FORMAT_DEFAULT,
                supplies=supplies,
            )
        except PlanError as exc:
            hint = ", or pass --bus-port and join more hosts" if self.placement.is_auto else ""
            raise InputError(f"{exc}: try {_suggest_layouts(nodes, replicas)}{hint}") from exc
        except ValueError as exc:
            raise InputError(f"invalid cluster layout: {exc.args[0]}") from exc
        config = self.with_certificate(attrs.evolve(config, takes_guests=self.hosts.takes_guests))
        config = self._with_default_databases(attrs.evolve(config, replicas=replicas))
        config = self.with_ports(self._with_memory_settings(config), supplies, is_placed=awaits_hosts)
        config = self.hosts.applied_to(config, supplies)
        marks = (SHARD_DEFAULTS_MARK, SAVE_RULE_MARK, PROTECTED_DEFAULT_MARK)
        config = with_recorded_stores(attrs.evolve(config, defaulted=(*config.defaulted, *marks)))
        return with_http_ports(config, self.metrics_port, self.console)

    def config_for_join(self, joiner: JoiningHost, supplies: Supplies) -> ClusterConfig:
        """Build the config of a host that is joining a cluster. Raises `InputError`."""
        opens_shared_port = any(not (each.is_proxied or each.is_closed) for each in self.ports)
        if opens_shared_port or (self.replicas is not None and not self.placement.is_auto):
            raise InputError("--replicas, --plain-port and --memcached-port cannot be combined with --join")
        if unknown := sorted(self.port_numbers("redis") - {*joiner.plain_ports}):
            raise InputError(
                f"--redis-port {unknown[0]}: the cluster has no such port. A joining host inherits the "
                "cluster's ports; add a new port after joining"
            )
        if self.nodes is not None and self.nodes < self.hosts.primaries:
            raise InputError(f"--primaries {self.hosts.primaries} cannot exceed --nodes {self.nodes}")
        port = PORT_DEFAULT if self.port is None else self.port
        nodes = joiner.plan_nodes(
            port=port,
            nodes=self.nodes,
            primaries=self.hosts.primaries,
            zone=zone_of(self.settings),
            new_id=supplies.id_source("host"),
        )
        if not nodes:
            raise InputError("--join needs at least one node")
        check_port_range(port, len(nodes))
        config = attrs.evolve(
            joiner.host_config(self.bind or BIND_DEFAULT, self.settings),
            port=port,
            nodes=nodes,
            log_format=self.log_format or LOG_FORMAT_DEFAULT,
            cache="" if "maxmemory" in self.settings else joiner.cluster.cache,
            port_settings=joiner.cluster.port_settings,
            ports=joiner.ports,
            proxy_workers=joiner.cluster.proxy_workers,
        )
        self.placement.check(config, joiner.cluster.cluster_map.placement)
        opened = tuple(each for each in self.ports if not each.is_closed)
        config = attrs.evolve(self, ports=opened).with_ports(config, supplies)
        config = self.with_certificate(joiner.with_certificate(self._with_memory_settings(config)))
        for plan in nodes:
            if plan.port in config.ports:
                raise InputError(
                    f"port {plan.port} is a {config.ports[plan.port].label} port of the cluster; choose "
                    "other node ports with --port"
                )
        check_bus_port_conflict(config)
        return with_http_ports(config, self.metrics_port, self.console)

    def applied_to(self, config: ClusterConfig, seen: Observation) -> ClusterConfig:
        """Return an existing host's config with these options applied. Raises `InputError`."""
        placement = seen.placement
        self._check_fixed_values(seen.path, config, placement)
        changed = self.with_settings(config, seen.default_user)
        self.placement.check(changed, placement)
        can_grow = self.hosts.bus_port or config.bus_port or self.placement.is_auto
        _check_consistency(changed.settings, None if can_grow else config.replicas, up_options=self.settings)
        changed = attrs.evolve(changed, log_format=self.log_format or config.log_format)
        if self.bind is not None:
            changed = attrs.evolve(changed, bind=self.bind, host=main_host(self.bind))
        primaries = {port: each.node_id for port, each in seen.remote_primaries.items()}
        is_placed = seen.has_other_hosts and placement is not None and placement.is_auto
        changed = self.with_ports(changed, seen.supplies, primaries, is_placed=is_placed)
        changed = with_http_ports(
            self.hosts.applied_to(changed, seen.supplies), self.metrics_port, self.console
        )
        return changed.with_tls_directory(seen.path)

    def _check_fixed_values(self, path: Path, config: ClusterConfig, placement: Placement | None) -> None:
        """Raise `InputError` if an option differs from a value that was fixed at creation."""
        count = len(config.sharded_nodes)
        # Accept the original node count too, so that the original command line still works after a resize.
        if self.nodes not in (None, count, config.nodes_first):
            command = "add-node" if (self.nodes or 0) > count else "remove-node"
            raise InputError(
                f"the cluster in {path} has {count} nodes, not {self.nodes}; to resize "
                f"it, run `{format_command(command, path)}` while it is running"
            )
        created = f"the cluster in {path} was created with"
        allowed = (config.replicas, placement.replicas if placement and placement.is_auto else None)
        if self.replicas is not None and self.replicas not in allowed and not self.placement.is_auto:
            add = format_command("add-node --replica-of PORT", path)
            hint = f"; omit --replicas, and add each replica with `{add}`"
            raise InputError(
                describe_replicas_mismatch(self.replicas, placement, path)
                or f"{created} --replicas {config.replicas}, which cannot be changed to {self.replicas} "
                f"without --placement auto{hint if self.replicas > config.replicas else ''}"
            )
        if self.port not in (None, config.port):
            raise InputError(f"{created} --port {config.port}, which cannot be changed to {self.port}")

    def with_ports(
        self,
        config: ClusterConfig,
        supplies: Supplies,
        remote_primaries: Mapping[int, str] = NO_REMOTE_PRIMARIES,
        *,
        is_placed: bool = False,
    ) -> ClusterConfig:
        """Return `config` with these client ports. `remote_primaries` maps ports to primaries on other
        hosts. With `is_placed`, a new shard gets only its primary.
        """
        if self.proxy_workers is not None:
            config = attrs.evolve(config, proxy_workers=self.proxy_workers)
        return apply_ports(
            config,
            self.ports,
            is_free=lambda port: port in supplies.free_ports,
            new_id=supplies.id_source("ports"),
            replicas=0 if is_placed else config.replicas,
            remote_primaries=remote_primaries,
        )

    def _with_default_databases(self, config: ClusterConfig) -> ClusterConfig:
        """Return a new cluster's `config` with a standalone server's databases, if a port serves its slots.

        The URLs of clients without cluster support often name a database.
        """
        if CLUSTER_DATABASES in config.given or all(each.plain_port or each.is_closed for each in self.ports):
            return config
        settings = {**config.given, CLUSTER_DATABASES: str(DATABASES_DEFAULT)}
        return attrs.evolve(config, settings=settings, defaulted=(*config.defaulted, CLUSTER_DATABASES))

    @property
    def opened_shard_ports(self) -> tuple[int, ...]:
        """The ports with their own shard to open or change."""
        return tuple(each.number for each in self.ports if each.has_own_shard and not each.is_closed)

    def with_settings(self, config: ClusterConfig, default_user: str | None = None) -> ClusterConfig:
        """Return an existing `config` with the general, memory and certificate options applied."""
        config = self._with_memory_settings(config).with_settings(self.settings, default_user)
        return self.with_certificate(config)

    def _with_memory_settings(self, config: ClusterConfig) -> ClusterConfig:
        """Return `config` with `--cache` and the per-port settings applied, but not the general settings."""
        if self.cache is not None:
            config = config.with_cache_budget(self.cache, keeps_policy="maxmemory-policy" in self.settings)
        return config.with_port_settings(self.port_settings)

    def with_certificate(self, config: ClusterConfig) -> ClusterConfig:
        """Return `config` with `--tls` and `--tls-name` applied. Raises `InputError`."""
        if self.makes_certificates:
            if any(self.settings.get(name) for name in TLS_FILE_SETTINGS):
                raise InputError(
                    "--tls generates a certificate, so it cannot be combined with --tls-cert-file"
                )
            if config.takes_guests:
                raise InputError("nodes that join by password cannot use --tls; use --tls-cert-file instead")
            return config.with_own_certificate(self.tls_names)
        if self.tls_names is not None:
            if not config.makes_certificates:
                raise InputError("--tls-name requires --tls")
            return config.with_own_certificate(self.tls_names)
        return config

    @property
    def has_settings(self) -> bool:
        """True if the options contain settings for any node."""
        return bool(self.settings or self.port_settings) or self.cache is not None

    @property
    def affects_memory(self) -> bool:
        """True if the options include a memory limit, an eviction policy or a port to open."""
        names_limit = self.cache is not None or bool(self.settings.keys() & {"maxmemory", "maxmemory-policy"})
        return names_limit or bool(self.opened_shard_ports or self.port_numbers("memcached"))

    def settings_for(self, plan: NodePlan) -> Mapping[str, str]:
        """Return the settings in these options that apply to one node."""
        shared = {} if self.cache is None else {"maxmemory": self.cache}
        return {**shared, **self.settings, **self.port_settings.get(plan.plain_port, {})}


def _suggest_layouts(nodes: int, replicas: int) -> str:
    """Suggest valid alternatives: the nearest valid node counts, or no replicas."""
    shard = 1 + replicas
    fewer = nodes - nodes % shard
    counts = [count for count in (fewer, fewer + shard) if 0 < count <= NODE_COUNT_MAX]
    return ", ".join(f"--nodes {count}" for count in counts) + " or --replicas 0"


def _check_consistency(
    settings: Mapping[str, str], replicas: int | None, *, up_options: Mapping[str, str]
) -> None:
    """Raise `InputError` if writes could never be acknowledged, or if an option would have no effect.

    `replicas` is None if other hosts may add more replicas.
    """
    acknowledged = settings.get("consistency") == "acknowledged"
    if "ack-replicas" in up_options and not acknowledged:
        raise InputError("--ack-replicas requires --consistency acknowledged")
    required = int(settings.get("ack-replicas", "1"))
    if acknowledged and replicas is not None and required > replicas:
        raise InputError(
            f"writes must be acknowledged by {required} of the replicas, but each primary has "
            f"{replicas}; lower --ack-replicas or raise --replicas"
        )
