"""The options of `up`, and how they create or change a cluster config."""

from collections.abc import Mapping
from types import MappingProxyType

import attrs

from pycluster.cluster.plan import PlanError
from pycluster.cluster.view import NODE_COUNT_MAX
from pycluster.runtime import clock
from pycluster.runtime.bind import main_host
from pycluster.runtime.reporting import logs
from pycluster.runtime.zones import zone_of
from pycluster.supervisor.changes.checks.databases import CLUSTER_DATABASES, DATABASES_DEFAULT
from pycluster.supervisor.changes.checks.machine import check_socket_group
from pycluster.supervisor.changes.checks.ports import bind_errno, check_port_range, with_http_ports
from pycluster.supervisor.changes.joining import JoiningHost
from pycluster.supervisor.changes.options.auto_nodes import auto_node_count
from pycluster.supervisor.changes.options.host_options import HostOptions, check_bus_port_conflict
from pycluster.supervisor.changes.options.placement_options import (
    PlacementOptions,
    describe_missing_replicas,
    describe_replicas_mismatch,
)
from pycluster.supervisor.changes.options.port_requests import apply_ports
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.ports import Port, PortKind
from pycluster.supervisor.configuration.settings import check_combination, check_settings
from pycluster.supervisor.configuration.tls_settings import TLS_FILE_SETTINGS
from pycluster.supervisor.configuration.topology import settings_by_port
from pycluster.supervisor.configuration.users import check_password, check_user_source
from pycluster.supervisor.directory.bus_state import load_cluster_map, places_replicas, saved_placement
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import check_maxmemory_share
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.hints import BIND_DEFAULT, format_command

NODES_DEFAULT = 6
REPLICAS_DEFAULT = 1
PORT_DEFAULT = 7000
ACK_REPLICAS_MAX = 255
NO_REMOTE_PRIMARIES: Mapping[int, str] = MappingProxyType({})
LOG_FORMAT_DEFAULT: logs.LogFormat = "text"


@attrs.frozen(kw_only=True)
class UpOptions:
    """The options that the user passed. An omitted option is None.

    Attributes:
        ports: The client ports to open, change and close.
        proxy_workers: The proxy's threads per port; 0 for the default.
        port_settings: Setting overrides for the nodes of each plain port.
        cache: The memory budget that the nodes share.
        has_auto_nodes: Whether `--nodes` is `auto`, which affects only a new host. `nodes` is then None.
        has_slots: Whether a new cluster starts with all slots assigned.
        makes_certificates: Whether hosts generate their own TLS certificates.
        tls_names: Additional names for the generated certificates.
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
    cache: str | None = None
    settings: dict[str, str] = attrs.field(factory=dict)
    hosts: HostOptions = attrs.field(factory=HostOptions)
    has_slots: bool = True
    metrics_port: int | None = None
    console: tuple[str, int] | None = None
    makes_certificates: bool = False
    tls_names: tuple[str, ...] | None = None

    @property
    def opened_ports(self) -> tuple[int, ...]:
        """The ports that these options open. Of the nodes' ports, only the lowest is included."""
        single = (self.port, self.hosts.bus_port, self.metrics_port, self.console[1] if self.console else 0)
        return (*filter(None, single), *(each.number for each in self.ports if not each.is_closed))

    def port_numbers(self, kind: PortKind) -> set[int]:
        """Return the ports of one kind to open or change."""
        return {each.number for each in self.ports if each.kind == kind and not each.is_closed}

    def new_config(self) -> ClusterConfig:
        """Build the config of a new cluster from these options and the defaults. Raises `InputError` if they
        are invalid.
        """
        nodes = NODES_DEFAULT if self.nodes is None else self.nodes
        replicas = REPLICAS_DEFAULT if self.replicas is None else self.replicas
        if self.has_auto_nodes:
            one_shard = self._with_nodes(1 + replicas).new_config()
            nodes = auto_node_count(one_shard).count
        port = PORT_DEFAULT if self.port is None else self.port
        check_port_range(port, nodes)
        self._check_settings()
        _check_consistency(self.settings, None if self.hosts.bus_port else replicas, up_options=self.settings)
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
            )
        except PlanError as exc:
            hint = ", or pass --bus-port and join more hosts" if self.placement.is_auto else ""
            raise InputError(f"{exc}: try {_suggest_layouts(nodes, replicas)}{hint}") from exc
        except ValueError as exc:
            raise InputError(f"invalid cluster layout: {exc.args[0]}") from exc
        config = self.with_certificate(attrs.evolve(config, takes_guests=self.hosts.takes_guests))
        config = self._with_default_databases(attrs.evolve(config, replicas=replicas))
        config = self.with_ports(self._with_memory_settings(config), is_placed=awaits_hosts)
        config = self.hosts.applied_to(config)
        check_maxmemory_share(config)
        return with_http_ports(config, self.metrics_port, self.console)

    def _with_nodes(self, count: int) -> "UpOptions":
        return attrs.evolve(self, nodes=count, has_auto_nodes=False)

    def contact_cluster(self) -> JoiningHost | None:
        """Contact the cluster given by `--join`, if any. Raises `InputError`."""
        port = PORT_DEFAULT if self.port is None else self.port
        return self.hosts.contact_cluster(
            main_host(self.bind or BIND_DEFAULT),
            port,
            self.settings,
            makes_certificate=self.makes_certificates,
        )

    def config_for_join(self, joiner: JoiningHost) -> ClusterConfig:
        """Build the config of a host that is joining a cluster. Raises `InputError`."""
        opens_shared_port = any(not (each.is_proxied or each.is_closed) for each in self.ports)
        if opens_shared_port or (self.replicas is not None and not self.placement.is_auto):
            raise InputError("--replicas, --plain-port and --memcached-port cannot be combined with --join")
        if unknown := sorted(self.port_numbers("redis") - {*joiner.plain_ports}):
            raise InputError(
                f"--redis-port {unknown[0]}: the cluster has no such port. A joining host inherits the "
                "cluster's ports; add a new port after joining"
            )
        if self.has_auto_nodes and (cluster_map := joiner.cluster.cluster_map).placement.is_auto:
            smallest = self._with_nodes(max(self.hosts.primaries, 1)).config_for_join(joiner)
            chosen = auto_node_count(smallest.with_cluster_wide_settings(cluster_map.settings), cluster_map)
            return self._with_nodes(chosen.count).config_for_join(joiner)
        if self.nodes is not None and self.nodes < self.hosts.primaries:
            raise InputError(f"--primaries {self.hosts.primaries} cannot exceed --nodes {self.nodes}")
        self._check_settings()
        port = PORT_DEFAULT if self.port is None else self.port
        nodes = joiner.plan_nodes(
            port=port, nodes=self.nodes, primaries=self.hosts.primaries, zone=zone_of(self.settings)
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
        entries = [each.name for each in joiner.cluster.cluster_map.settings.entries if each.value]
        check_user_source(joiner.cluster.settings, config.settings, self.settings, entries)
        self.placement.check(config, joiner.cluster.cluster_map.placement)
        opened = tuple(each for each in self.ports if not each.is_closed)
        config = attrs.evolve(self, ports=opened).with_ports(config)
        config = self.with_certificate(joiner.with_certificate(self._with_memory_settings(config)))
        check_maxmemory_share(config)
        check_socket_group(config.settings)
        for plan in nodes:
            if plan.port in config.ports:
                raise InputError(
                    f"port {plan.port} is a {config.ports[plan.port].label} port of the cluster; choose "
                    "other node ports with --port"
                )
        check_bus_port_conflict(config)
        return with_http_ports(config, self.metrics_port, self.console)

    def applied_to(
        self,
        directory: ClusterDirectory,
        config: ClusterConfig,
        remote_primaries: Mapping[int, str] = NO_REMOTE_PRIMARIES,
    ) -> ClusterConfig:
        """Return the directory's config with these options applied. For `remote_primaries`, see `with_ports`.

        Raises:
            InputError: a setting is invalid, or an option differs from a value that was fixed at creation.
        """
        count = len(config.sharded_nodes)
        # Accept the original node count too, so that the original command line still works after a resize.
        if self.nodes not in (None, count, config.nodes_first):
            command = "add-node" if (self.nodes or 0) > count else "remove-node"
            raise InputError(
                f"the cluster in {directory.path} has {count} nodes, not {self.nodes}; to resize "
                f"it, run `{format_command(command, directory.path)}` while it is running"
            )
        fixed_values = {"replicas": config.replicas, "port": config.port}
        placement = saved_placement(directory) if self.placement.mode or self.replicas is not None else None
        if self.placement.is_auto or (
            placement and placement.is_auto and self.replicas == placement.replicas
        ):
            del fixed_values["replicas"]
        for name, actual in fixed_values.items():
            requested = getattr(self, name)
            if requested not in (None, actual):
                if name == "replicas" and (
                    mismatch := describe_replicas_mismatch(requested, placement, directory.path)
                ):
                    raise InputError(mismatch)
                hint = " without --placement auto" if name == "replicas" else ""
                if name == "replicas" and requested > actual:
                    add = format_command("add-node --replica-of PORT", directory.path)
                    hint += f"; omit --replicas, and add each replica with `{add}`"
                raise InputError(
                    f"the cluster in {directory.path} was created with --{name} {actual}, which "
                    f"cannot be changed to {requested}{hint}"
                )
        self._check_settings()
        changed = self.with_settings(config)
        if self.settings:
            check_password(changed.settings, self.settings)
            check_combination(changed.settings)
            entries = [name for name, each in config.common.items() if each.value]
            check_user_source(config.settings, changed.settings, self.settings, entries)
        self.placement.check(changed, placement)
        replicas = (
            None if self.hosts.bus_port or config.bus_port or self.placement.is_auto else config.replicas
        )
        _check_consistency(changed.settings, replicas, up_options=self.settings)
        changed = attrs.evolve(changed, log_format=self.log_format or config.log_format)
        if self.bind is not None:
            changed = attrs.evolve(changed, bind=self.bind, host=main_host(self.bind))
        changed = self.hosts.applied_to(
            self.with_ports(changed, remote_primaries, is_placed=places_replicas(directory))
        )
        if self.cache or self.port_settings or self.opened_shard_ports:
            check_maxmemory_share(changed)
        return with_http_ports(changed, self.metrics_port, self.console)

    def replicas_warnings(self, directory: ClusterDirectory) -> list[str]:
        """Warn if the cluster does not have the number of `--replicas`.

        This is no error, because the original command line must still start the host.
        """
        if self.replicas is None:
            return []
        try:
            cluster_map = load_cluster_map(directory)
        except SupervisorError:
            # The start of the bus reports an unreadable state file.
            return []
        if self.placement.is_auto:
            shortage = describe_missing_replicas(self.replicas, cluster_map)
            is_first_host = len(cluster_map.hosts) == 1 and cluster_map.placement.replicas == self.replicas
            return (
                [f"--replicas {self.replicas} is not met yet: {shortage}"]
                if shortage and is_first_host
                else []
            )
        if cluster_map.placement.is_auto and self.placement.mode is None:
            mismatch = describe_replicas_mismatch(self.replicas, cluster_map.placement, directory.path)
        elif mismatch := describe_missing_replicas(self.replicas, cluster_map):
            change = format_command(f"up --placement auto --replicas {self.replicas}", directory.path)
            mismatch += f"; to change the number, run `{change}`"
        return [f"--replicas {self.replicas} has no effect: {mismatch}"] if mismatch else []

    def with_ports(
        self,
        config: ClusterConfig,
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
            is_free=lambda port: bind_errno(config.bind, port) is None,
            new_id=clock.new_node_id,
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

    @property
    def closed_shard_ports(self) -> tuple[int, ...]:
        """The plain and Redis ports to close, deleting their data."""
        return tuple(each.number for each in self.ports if each.is_closed and each.kind in ("plain", "redis"))

    def with_settings(self, config: ClusterConfig) -> ClusterConfig:
        """Return an existing `config` with the general, memory and certificate options applied."""
        return self.with_certificate(self._with_memory_settings(config).with_settings(self.settings))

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

    def _check_settings(self) -> None:
        """Raise `InputError` for a setting that is invalid or cannot be shared by several nodes."""
        if self.cache is not None and "maxmemory" in self.settings:
            raise InputError(
                "--cache (shared by all nodes) and --maxmemory (per node) cannot be combined; pass only one"
            )
        check_settings(self.settings)
        check_combination(self.settings)
        check_socket_group(self.settings)
        if self.settings.get("unixsocket"):
            raise InputError(
                "--unixsocket is not supported for a cluster, because all nodes would listen on the same path"
            )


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
