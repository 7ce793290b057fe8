"""This host's part of the cluster configuration, as stored in `cluster.json`."""

from collections.abc import Collection, Iterable, Mapping
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Self

import attrs

from pycluster.bus.spec import spec_fields_from_settings
from pycluster.cluster.map.fact_names import BOOKKEEPING_PREFIX
from pycluster.cluster.plan import assign_roles
from pycluster.node.settings.layers import Resolved
from pycluster.runtime.bind import main_host, parse_bind
from pycluster.runtime.own_tls_files import FOLDER_NAME, files_in
from pycluster.runtime.reporting.logs import LogFormat
from pycluster.supervisor.configuration.cluster_wide_value import ClusterWideValue
from pycluster.supervisor.configuration.local_users import without_deleted_users
from pycluster.supervisor.configuration.persistence_defaults import (
    SAVE_RULE_MARK,
    SHARD_DEFAULTS_MARK,
    is_persistence_unset,
)
from pycluster.supervisor.configuration.port_entries import entries_for_settings, is_port_entry
from pycluster.supervisor.configuration.resolver import resolve_host
from pycluster.supervisor.configuration.settings import (
    STOP_WRITES_SETTING,
    hash_passwords,
    merge_partial_settings,
    snapshot_defaults,
)
from pycluster.supervisor.configuration.supplies import Supplies
from pycluster.supervisor.configuration.topology import NodePlan, Topology
from pycluster.supervisor.configuration.users import with_users
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.wording import join_truncated

if TYPE_CHECKING:
    from pycluster.cluster.map.cluster_settings import ClusterSettings

__all__ = ["ClusterConfig", "ClusterWideValue", "NodePlan"]

TLS_AUTH_CLIENTS = "tls-auth-clients"
ANNOUNCE_HOST_OPTION = "announce-host"


@attrs.frozen(kw_only=True)
class ClusterConfig(Topology):
    """The contents of `cluster.json`.

    Ports, ids and the replica count are fixed when the cluster is created. A later `up` can change the rest.

    Attributes:
        secret: Authenticates nodes to each other. During rotation, a second line holds the previous secret,
            which peers may still use.
        host: The address at which nodes are reached; one of the addresses in `bind`.
        bind: The addresses that nodes listen on.
        given: The settings passed to `up` on this host (`settings` in the file).
        defaulted: The names of settings that hold a default, not an explicit value. It includes
            `announce-host` if `announce_host` was detected when the host joined, and the marks of
            `persistence_defaults`.
        bus_port: The port at which other hosts reach the bus; 0 if there is none.
        bus_secret: Authenticates buses to each other. It is rotated like `secret`.
        announce_host: The address at which other hosts reach this one, if it differs from `host`.
        takes_guests: Whether nodes may join by authenticating with the password of the cluster's nodes.
        metrics_port: The port of `/metrics`; 0 disables it.
        console_port: The port of the web console.
        console_bind: The address of the web console; empty means loopback.
        cache: The memory budget shared by this host's nodes, as a size or a percentage such as `80%`. If
            empty, the settings determine each node's limit.
        common: The cluster-wide settings (`config set`) that this host has applied. They override `given`.
        common_version: Not stored. The `ClusterSettings.version` of `common`. None if `common` does not come
            from the cluster map, in which case running nodes may have newer settings.
        makes_certificates: Whether this host generates its TLS files in its own directory.
        tls_names: Names for the certificate in addition to the host's addresses.
        supervisor_pid: Not stored. The running supervisor, whose cgroup determines the available memory. None
            means that this process is the supervisor or would become it.
        proxy_workers: The proxy's threads per port; 0 for the default.
    """

    cluster_id: str
    secret: str = attrs.field(repr=False)
    host: str
    bind: str = attrs.Factory(lambda self: self.host, takes_self=True)
    port: int
    replicas: int
    given: dict[str, str] = attrs.field(factory=dict, converter=hash_passwords, alias="settings")
    defaulted: tuple[str, ...] = ()
    log_format: LogFormat = "text"
    bus_port: int = 0
    bus_secret: str = attrs.field(default="", repr=False)
    announce_host: str = ""
    takes_guests: bool = False
    metrics_port: int = 0
    console_port: int = 0
    console_bind: str = ""
    cache: str = ""
    common: dict[str, ClusterWideValue] = attrs.field(factory=dict)
    common_version: int | None = attrs.field(default=None, eq=False)
    makes_certificates: bool = False
    tls_names: tuple[str, ...] = ()
    supervisor_pid: int | None = attrs.field(default=None, eq=False)
    proxy_workers: int = 0

    @cached_property
    def resolved(self) -> Resolved:
        """The effective settings of this host's nodes with their sources, excluding per-node values."""
        cluster_wide = {name: each.value for name, each in self.common.items()}
        return resolve_host(self.given, self.defaulted, cluster_wide)

    @cached_property
    def port_values(self) -> Mapping[str, str]:
        """The port entries and facts in `common`, so that no node's settings need a scan of all users."""
        return {
            name: each.value
            for name, each in self.common.items()
            if is_port_entry(name) and not name.startswith(BOOKKEEPING_PREFIX)
        }

    @property
    def settings(self) -> dict[str, str]:
        """The values of `resolved`."""
        return self.resolved.values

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
        supplies: Supplies | None = None,
    ) -> Self:
        """Plan a cluster of `nodes` nodes with new ids, on consecutive ports starting at `port`, primaries
        first.

        `host` holds the listen addresses in the format of `--bind`.

        Raises:
            PlanError: `nodes` is not a multiple of `1 + replicas`.
        """
        supplies = supplies or Supplies()
        defaults, new_id = snapshot_defaults(settings), supplies.id_source("cluster")
        ids = [new_id() for _ in range(nodes)]
        roles = assign_roles(nodes, replicas)
        plans = (
            NodePlan(node_id=node_id, port=port + index, replica_of=None if primary is None else ids[primary])
            for index, (node_id, primary) in enumerate(zip(ids, roles, strict=True))
        )
        return cls(
            cluster_id=new_id(),
            secret=supplies.secret,
            host=main_host(host),
            bind=host,
            port=port,
            replicas=replicas,
            nodes=tuple(plans),
            settings={**defaults, **settings},
            defaulted=tuple(name for name in defaults if name not in settings),
            log_format=log_format,
        )

    @property
    def is_witness(self) -> bool:
        """Whether `pycluster witness` created this host. Any other host has a port, even without nodes."""
        return not (self.nodes or self.port)

    @property
    def has_shard_defaults(self) -> bool:
        """Whether stores and caches get their own defaults. False in a directory of 0.9.0 or earlier."""
        return SHARD_DEFAULTS_MARK in self.defaulted

    @property
    def is_announce_host_detected(self) -> bool:
        """Whether `announce_host` was detected instead of given with `--announce-host`."""
        return ANNOUNCE_HOST_OPTION in self.defaulted

    def with_announce_host(self, host: str, *, is_detected: bool) -> Self:
        """Return a copy that announces `host`."""
        defaulted = self.defaulted
        if is_detected != self.is_announce_host_detected:
            others = tuple(name for name in defaulted if name != ANNOUNCE_HOST_OPTION)
            defaulted = (*others, ANNOUNCE_HOST_OPTION) if is_detected else others
        return attrs.evolve(self, announce_host=host, defaulted=defaulted)

    @property
    def public_host(self) -> str:
        """The address that this host advertises to clients and other hosts."""
        return self.announce_host or self.host

    def with_settings(self, up_options: Mapping[str, str], default_user: str | None = None) -> Self:
        """Return a copy with these settings merged in. Explicit TLS files replace a generated certificate."""
        if self.makes_certificates and "tls-cert-file" in up_options:
            return self._without_own_certificate().with_settings(up_options, default_user)
        if "save" in up_options and STOP_WRITES_SETTING in self.defaulted:
            # `resolve_host` applies the same rule to a cluster-wide `save`.
            up_options = {STOP_WRITES_SETTING: "yes", **up_options}
        up_options = merge_partial_settings(self.given, with_users(self.given, up_options, default_user))
        defaulted = tuple(name for name in self.defaulted if name not in up_options)
        cache = "" if "maxmemory" in up_options else self.cache
        return attrs.evolve(self, settings={**self.given, **up_options}, defaulted=defaulted, cache=cache)

    def with_own_certificate(self, names: Iterable[str] | None) -> Self:
        """Return a copy that generates its own certificates, valid for `names` too. None keeps the current
        names.

        Client certificates are optional unless the settings require them.
        """
        names = self.tls_names if names is None else tuple(names)
        if self.makes_certificates:
            return attrs.evolve(self, tls_names=names)
        given, defaulted = dict(self.given), self.defaulted
        if TLS_AUTH_CLIENTS not in given:
            given[TLS_AUTH_CLIENTS], defaulted = "optional", (*defaulted, TLS_AUTH_CLIENTS)
        return attrs.evolve(
            self, settings=given, defaulted=defaulted, makes_certificates=True, tls_names=names
        )

    def _without_own_certificate(self) -> Self:
        """Return a copy without the generated certificate and its settings."""
        excluded = {*files_in(Path()), *({TLS_AUTH_CLIENTS} & {*self.defaulted})}
        return attrs.evolve(
            self,
            settings={name: value for name, value in self.given.items() if name not in excluded},
            defaulted=tuple(name for name in self.defaulted if name not in excluded),
            makes_certificates=False,
            tls_names=(),
        )

    def with_tls_directory(self, folder: Path) -> Self:
        """Return a copy whose generated TLS file paths point into the cluster directory `folder`."""
        if not self.makes_certificates:
            return self
        return attrs.evolve(self, settings={**self.given, **files_in(folder / FOLDER_NAME)})

    @property
    def certificate_names(self) -> tuple[str, ...]:
        """The names and addresses for this host's generated certificate; empty if it does not generate
        one.
        """
        if not self.makes_certificates:
            return ()
        announced = (self.settings.get(f"cluster-announce-{kind}", "") for kind in ("ip", "hostname"))
        bind_hosts = (each.host for each in parse_bind(self.bind))
        names = (self.public_host, *bind_hosts, self.console_bind, *announced, *self.tls_names)
        return tuple(dict.fromkeys(name for name in names if name))

    def with_cluster_wide_settings(self, common: ClusterSettings) -> Self:
        """Return a copy with the cluster-wide settings from the cluster map, and without deleted users."""
        values = {
            each.name: ClusterWideValue(value=each.value, version=each.version) for each in common.entries
        }
        given = without_deleted_users(self.given, self.common, values)
        return attrs.evolve(self, settings=given, common=values, common_version=common.version)

    def with_cluster_wide_change(self, given: Mapping[str, str], unset: Collection[str] = ()) -> Self:
        """Preview a change of the cluster-wide settings that is not committed yet."""
        removed = {*unset, *entries_for_settings(self.common, {*given, *unset})}
        remaining = {name: each for name, each in self.common.items() if name not in removed}
        new = {name: ClusterWideValue(value=value, version=0) for name, value in given.items()}
        return attrs.evolve(self, common=remaining | new)

    def with_cache_budget(self, cache: str, *, keeps_policy: bool = False) -> Self:
        """Return a copy whose nodes share the memory budget `cache`, replacing `maxmemory`. "0" removes the
        budget.

        The first budget drops a `noeviction` policy, unless `keeps_policy` is set. A new size keeps it.
        """
        if cache == "0":
            return attrs.evolve(self, cache="")
        settings = {name: value for name, value in self.given.items() if name != "maxmemory"}
        if settings.get("maxmemory-policy") == "noeviction" and not (keeps_policy or self.cache):
            del settings["maxmemory-policy"]
        return attrs.evolve(self, settings=settings, cache=cache)

    @property
    def ack_replicas(self) -> int:
        """The number of replicas that must acknowledge a write; 0 in eventual mode."""
        return spec_fields_from_settings(self.settings)["ack_replicas"]

    @property
    def saves_on_shutdown(self) -> bool:
        """True if nodes save on shutdown, which they do by default and with explicit save points."""
        is_default = SAVE_RULE_MARK in self.defaulted and is_persistence_unset(self.resolved)
        return is_default or bool(self.settings.get("save", "").strip())

    @property
    def has_persistence(self) -> bool:
        """True if nodes persist their data and load it before serving."""
        return self.saves_on_shutdown or self.settings.get("appendonly") == "yes"

    @property
    def is_persistence_implicitly_off(self) -> bool:
        """True if persistence is off although the user did not disable it. Older versions had persistence off
        by default.
        """
        return "save" not in self.settings and not self.has_persistence

    def find_node(self, name: str) -> NodePlan:
        """Find a node by port, address, id or id prefix.

        Raises:
            InputError: the name matches no node, or more than one.
        """
        names = {plan: (plan.name, plan.node_id, f"{self.public_host}:{plan.port}") for plan in self.nodes}
        found = [plan for plan in self.nodes if name in names[plan]]
        if not found and len(name) >= 8:
            found = [plan for plan in self.nodes if plan.node_id.startswith(name)]
        if len(found) != 1:
            known = (
                f"its nodes are {join_truncated([plan.name for plan in self.nodes])}"
                if self.nodes
                else "it has no nodes"
            )
            remote_hint = " (for a node of another host, run the command on that host)" if ":" in name else ""
            raise InputError(f"no node {name!r} on this host; {known}{remote_hint}")
        return found[0]
