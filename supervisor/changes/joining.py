"""Adds this host to a cluster that runs on other hosts, for `up --join`."""

import re
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext
from typing import TYPE_CHECKING, Self
lazy import ssl

import attrs
lazy import trio

from pycluster.runtime import clock
from pycluster.runtime.backoff import ExponentialBackoff, jittered
from pycluster.runtime.bind import PORT_MAX, is_loopback, main_host
from pycluster.runtime.lifecycle.release import VERSION
from pycluster.runtime.setting_scopes import (
    PASSWORD_SETTINGS,
    PATH_SETTINGS,
    PER_HOST_SETTINGS,
    PER_NODE_SETTINGS,
    UNIFORM_SETTINGS,
)
from pycluster.runtime.user_lines import USERS, each_line, user_name, with_password
from pycluster.runtime.zones import ZONE_SETTING
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.persistence_defaults import SHARD_DEFAULTS_MARK, inherited_marks
from pycluster.supervisor.configuration.port_records import read_ports
from pycluster.supervisor.configuration.ports import Port
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, translate_file_errors
lazy from pycluster.bus.peers.handshake import (
    VERSION_CHARS_MAX,
    InterruptedHandshakeError,
    PeerError,
    PeerIdentity,
    PlaintextError,
    release_problem,
)
lazy from pycluster.bus.peers.stream import call, call_as_guest, reason_of
lazy from pycluster.bus.peers.tls import HostTls
lazy from pycluster.cluster.consensus.persistent_state import initial_state
lazy from pycluster.cluster.controller.replica_placement import primaries_to_replicate, replicable_shard_count
lazy from pycluster.cluster.messages.failures import Failure, classify_failure
lazy from pycluster.cluster.messages.join import (
    ClusterInfoRedirect,
    ClusterInfoReply,
    ClusterInfoRequest,
    ClusterSecrets,
    JoinReply,
    JoinRequest,
)
lazy from pycluster.cluster.messages.local import MessageError, decode, encode
lazy from pycluster.cluster.view import WILDCARD_HOSTS
lazy from pycluster.runtime.frames import FrameError
lazy from pycluster.runtime.own_certificate import passing_certificate
lazy from pycluster.runtime.sockets.blocking_resolver import BlockingResolver
lazy from pycluster.shared_state.initial_state import STATE_FILE_NAME
lazy from pycluster.shared_state.state_file import StateFile
lazy from pycluster.supervisor.directory.bus_state import to_planned_nodes

if TYPE_CHECKING:
    from pycluster.cluster.map.cluster_map import ClusterMap
    from pycluster.cluster.messages.join import NodeSlots

REPLY_TIMEOUT_S = 10
JOIN_TIMEOUT_MS = 60_000
"""How long a join is retried while the cluster is busy or has no coordinator."""
RETRY_DELAY_MIN_S, RETRY_DELAY_MAX_S = 0.5, 4.0
_LOCAL_FILE_SETTINGS = {*PATH_SETTINGS, *PER_NODE_SETTINGS} | set(PASSWORD_SETTINGS) & set(PER_HOST_SETTINGS)
"""The settings that name or decrypt local files, and so are not copied from other hosts."""


class TlsRequiredError(InputError):
    """The other hosts only accept TLS connections."""


class TlsRejectedError(InputError):
    """One side rejected the other side's certificate or TLS parameters."""


class UnreachableError(InputError):
    """The connection failed, so no request was sent."""


class UndecidedError(InputError):
    """A request got no reply or was not committed in time, so it may still take effect."""


class WitnessError(InputError):
    """The peer is a witness, which cannot describe the cluster."""

    def __init__(self, peer: JoinTarget, cluster_map: ClusterMap) -> None:
        super().__init__(f"{peer} is a witness")
        self.cluster_map = cluster_map


@attrs.frozen(kw_only=True)
class JoinTarget:
    """The address of one of the cluster's buses, and the secret needed to join.

    With `uses_password`, `secret` is the nodes' password instead. `settings` are this host's own; their TLS
    settings determine how to connect. With `makes_certificate`, the certificate is generated instead of
    configured.
    """

    host: str
    port: int
    secret: str = attrs.field(repr=False)
    uses_password: bool = False
    settings: Mapping[str, str] = attrs.field(factory=dict, repr=False)
    makes_certificate: bool = False

    @classmethod
    def parse(
        cls, address: str, secret: str, settings: Mapping[str, str], *, makes_certificate: bool = False
    ) -> Self:
        """Parse the value of `--join`. Raises `InputError`."""
        host, _, port = address.rpartition(":")
        host = host.removeprefix("[").removesuffix("]")
        if not host or not port.isdecimal() or not 0 < int(port) <= PORT_MAX:
            raise InputError(f"--join {address!r}: expected HOST:BUSPORT")
        if not re.fullmatch(r"(?=.{1,253}$)([\w:%-]{1,63}(\.|$))+", host, re.ASCII):
            raise InputError(f"--join {address!r}: {host!r} is not a host name or an IP address")
        return cls(
            host=host,
            port=int(port),
            secret=secret,
            settings=settings,
            makes_certificate=makes_certificate,
        )

    def for_coordinator(self, cluster: ClusterInfoReply) -> Self:
        """Return the coordinator's bus if it has an address, and otherwise this bus."""
        record = cluster.cluster_map.hosts_by_id.get(cluster.coordinator)
        if record is None or not record.bus_port:
            return self
        return attrs.evolve(self, host=record.bus_host, port=record.bus_port)

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"


@attrs.define
class JoiningHost:
    """The state of this host while it joins a cluster.

    With `is_address_detected`, the address in `identity` is the local address of the connection to `target`.
    """

    target: JoinTarget
    identity: "PeerIdentity"  # noqa: UP037 - attrs would resolve the lazy import
    cluster: "ClusterInfoReply"  # noqa: UP037
    is_address_detected: bool = False

    @classmethod
    def contact(cls, target: JoinTarget, *, bind_host: str, announce_host: str, bus_port: int) -> Self:
        """Contact the cluster and fetch its description.

        Raises:
            InputError: the cluster does not respond, the secret is wrong, or its hosts could not reach this
                host.
        """
        new_identity = PeerIdentity(host_id=clock.new_node_id(), version=VERSION[:VERSION_CHARS_MAX])
        target, cluster, secrets, local_host = discover_cluster(target, new_identity)
        if secrets is not None:
            cluster = attrs.evolve(cluster, secret=secrets.secret, settings=secrets.settings)
        if not announce_host and is_loopback(bind_host) and not is_loopback(local_host):
            raise InputError(
                f"the cluster's other hosts cannot reach nodes that listen on {bind_host}; add "
                f"--bind {local_host}"
            )
        is_detected = not announce_host and bind_host in WILDCARD_HOSTS
        host = local_host if is_detected else announce_host or bind_host
        return cls(target, attrs.evolve(new_identity, bus_host=host, bus_port=bus_port), cluster, is_detected)

    def host_config(self, bind: str, settings: Mapping[str, str]) -> ClusterConfig:
        """Build this host's config as a member of the cluster, without nodes. Raises `InputError`."""
        host, bus_host = main_host(bind), self.identity.bus_host
        return ClusterConfig(
            cluster_id=self.cluster.cluster_map.cluster_id,
            secret=self.cluster.secret,
            bus_secret=self.target.secret,
            host=host,
            bind=bind,
            port=0,
            replicas=self.cluster.replicas,
            nodes=(),
            settings=self.merge_settings(settings),
            defaulted=tuple(name for name in inherited_marks(self.cluster.defaulted) if name not in settings),
            bus_port=self.identity.bus_port,
        ).with_announce_host("" if bus_host == host else bus_host, is_detected=self.is_address_detected)

    def merge_settings(self, up_options: Mapping[str, str]) -> dict[str, str]:
        """Merge the cluster's settings with this host's options. Raises `InputError` if they conflict."""
        shared, has_defaults = self.cluster.settings, SHARD_DEFAULTS_MARK in self.cluster.defaulted
        for name, default in UNIFORM_SETTINGS.items():
            cluster_value = shared.get(name, default)
            if up_options.get(name, cluster_value) != cluster_value:
                is_per_shard = name == "appendonly" and name not in shared and has_defaults
                usage = "does not set it" if is_per_shard else f"uses --{name} {cluster_value}"
                raise InputError(f"--{name} must be the same on all hosts, and the cluster {usage}")
        local = {*_LOCAL_FILE_SETTINGS, ZONE_SETTING}
        settings = {name: value for name, value in shared.items() if name not in local} | {**up_options}
        if USERS in up_options:
            # Keep the cluster's users in addition to those that this host defines.
            named = each_line(up_options[USERS])
            names = {user_name(line) for line in named}
            inherited = [line for line in each_line(shared.get(USERS, "")) if user_name(line) not in names]
            lines = "\n".join(inherited)
            if "requirepass" in up_options:
                lines = with_password(lines, up_options["requirepass"])
            settings[USERS] = "\n".join([*each_line(lines), *named])
        return settings

    def with_certificate(self, config: ClusterConfig) -> ClusterConfig:
        """Return `config` with a generated certificate enabled if the other hosts generate theirs."""
        if not self.cluster.generates_certificates or config.settings.get("tls-cert-file"):
            return config
        return config.with_own_certificate(self.cluster.tls_names)

    def plan_nodes(
        self,
        *,
        port: int,
        nodes: int | None,
        primaries: int,
        zone: str = "",
        new_id: Callable[[], str] = clock.new_node_id,
    ) -> tuple[NodePlan, ...]:
        """Plan this host's nodes: new primaries without slots first, then replicas of existing primaries.

        If `nodes` is None, there is one replica for each shard that can be replicated. With automatic
        placement, all nodes start as spares, and by default there are as many as on most other hosts.
        """
        cluster_map = self.cluster.cluster_map
        if cluster_map.placement.is_auto:
            nodes = primaries = max(_usual_node_count(cluster_map), primaries) if nodes is None else nodes
        count = primaries + replicable_shard_count(cluster_map) if nodes is None else nodes
        primary_ids = primaries_to_replicate(cluster_map, self.identity.host_id, count - primaries, zone=zone)
        plain_ports = {shard.primary_id: shard.plain_port for shard in cluster_map.shards}
        roles = [*(None for _ in range(count - len(primary_ids))), *primary_ids]
        return tuple(
            NodePlan(
                node_id=new_id(),
                port=port + index,
                replica_of=primary_id,
                plain_port=plain_ports[primary_id] if primary_id else 0,
            )
            for index, primary_id in enumerate(roles)
        )

    @property
    def plain_ports(self) -> tuple[int, ...]:
        """The cluster's plain ports, on which every host listens."""
        return tuple(shard.plain_port for shard in self.cluster.cluster_map.shards if shard.plain_port)

    @property
    def ports(self) -> dict[int, Port]:
        """The client ports of the contacted host."""
        reply = self.cluster
        ports = read_ports(self.plain_ports, reply.memcached_ports, reply.proxy_ports)
        for number, timeout_ms in reply.redis_ports.items():
            ports[int(number)] = Port(int(number), "redis", timeout_ms=timeout_ms)
        for number, timeout_ms in reply.cache_ports.items():
            splits = int(number) not in reply.batch_ports
            ports[int(number)] = Port(int(number), "cache", splits_transactions=splits, timeout_ms=timeout_ms)
        return ports

    def join(
        self, config: ClusterConfig, slots: Iterable[NodeSlots] = (), *, timeout_ms: int = JOIN_TIMEOUT_MS
    ) -> tuple[ClusterMap, ClusterConfig]:
        """Join the cluster with the nodes of `config` and the slots that they own.

        Returns the first cluster map that includes this host, and the updated config. Call
        `write_joined_state` next. The request is idempotent, and is retried for `timeout_ms`.

        Raises:
            InputError: the cluster rejected this host, or did not decide in time.
        """
        request = JoinRequest(nodes=tuple(to_planned_nodes(config, config.nodes)), slots=tuple(slots))
        reply, secrets = self._send_with_retries(request, clock.monotonic_ms() + timeout_ms)
        if reply.cluster_map is None:
            raise InputError(f"the cluster rejected this host: {reply.problem}")
        if secrets is not None:
            config = attrs.evolve(config, secret=secrets.secret, bus_secret=secrets.bus_secret)
        return reply.cluster_map, attrs.evolve(config, cluster_id=reply.cluster_map.cluster_id)

    def _send_with_retries(
        self, request: JoinRequest, deadline_ms: int
    ) -> tuple[JoinReply, ClusterSecrets | None]:
        backoff, rng = ExponentialBackoff(RETRY_DELAY_MIN_S, RETRY_DELAY_MAX_S), clock.new_rng()
        cluster, hint = self.cluster, ""
        while True:
            try:
                if backoff.retries:
                    # The coordinator may be the dead host that this host replaces, or have lost an election.
                    cluster, _, _ = query_cluster_info(self.target, self.identity)
                return self._send(self.target.for_coordinator(cluster), request)
            except (UnreachableError, UndecidedError) as exc:
                if isinstance(exc, UndecidedError):
                    hint = (
                        "; if `pycluster status` on another host lists this host, run "
                        f"`pycluster recover --lost {self.identity.host_id:.8}` there before you retry"
                    )
                if clock.monotonic_ms() >= deadline_ms:
                    raise InputError(f"{exc}{hint}") from exc
            time.sleep(jittered(backoff.next_delay(), rng))

    def _send(self, peer: JoinTarget, request: JoinRequest) -> tuple[JoinReply, ClusterSecrets | None]:
        request = attrs.evolve(request, contacted_address=peer.host)
        reply, secrets, _ = query_remote_bus(peer, self.identity, request, JoinReply)
        if classify_failure(reply.problem) in (Failure.NOT_COMMITTED, Failure.COORDINATOR_CHANGED):
            raise UndecidedError(f"the join has not completed: {reply.problem}")
        return reply, secrets


def _usual_node_count(cluster_map: ClusterMap) -> int:
    """Return the most common number of sharded nodes on a host."""
    sharded = (each for each in cluster_map.members if not cluster_map.shards_by_id[each.shard_id].plain_port)
    frequencies = Counter(Counter(each.host_id for each in sharded).values())
    return max(frequencies, key=frequencies.__getitem__, default=1)


def write_joined_state(
    directory: ClusterDirectory, config: ClusterConfig, cluster_map: ClusterMap, host_id: str
) -> None:
    """Write the state and config files of a host that has joined. Its bus must not be running.

    Raises:
        SupervisorError: the directory cannot be written.
    """
    with translate_file_errors(f"cannot write to {directory.path}"):
        StateFile(directory.path / STATE_FILE_NAME).save(initial_state(cluster_map, host_id))
    directory.write_config(config)


def discover_cluster(
    target: JoinTarget, identity: PeerIdentity
) -> tuple[JoinTarget, ClusterInfoReply, ClusterSecrets | None, str]:
    """Return the target for further requests, followed by the result of `query_cluster_info`.

    Retries with a generated certificate, so that the user need not know that the cluster uses `--tls`.
    """
    try:
        return target, *query_cluster_info(target, identity)
    except TlsRequiredError as refusal:
        if target.settings.get("tls-cert-file") or target.uses_password:
            raise
        target = attrs.evolve(target, makes_certificate=True)
        try:
            return target, *query_cluster_info(target, identity)
        except TlsRejectedError:
            # The cluster has its own certificate authority. Any other failure reports its own cause.
            raise refusal from None


def query_cluster_info(
    peer: JoinTarget, identity: PeerIdentity | None = None
) -> tuple[ClusterInfoReply, ClusterSecrets | None, str]:
    """Fetch a cluster's description from `peer`, or from a host with nodes if `peer` is a witness."""
    try:
        return query_host_info(peer, identity)
    except WitnessError as redirect:
        cluster_map, problems = redirect.cluster_map, [str(redirect)]
    with_nodes = {member.host_id for member in cluster_map.members}
    for host in sorted(cluster_map.hosts, key=lambda each: each.is_fenced):
        if host.host_id in with_nodes:
            try:
                return query_host_info(attrs.evolve(peer, host=host.bus_host, port=host.bus_port), identity)
            except (UnreachableError, UndecidedError) as exc:
                problems.append(str(exc))
    raise UnreachableError(f"no host with nodes has described the cluster: {'; '.join(problems)}")


def query_host_info(
    peer: JoinTarget, identity: PeerIdentity | None = None
) -> tuple[ClusterInfoReply, ClusterSecrets | None, str]:
    """Fetch one host's description with `query_remote_bus`, by default under a new identity."""
    identity = identity or PeerIdentity(host_id=clock.new_node_id())
    return query_remote_bus(peer, identity, ClusterInfoRequest(), ClusterInfoReply)


def query_remote_bus[T](
    peer: JoinTarget, identity: PeerIdentity, request: object, kind: type[T], *, preamble: object = None
) -> tuple[T, ClusterSecrets | None, str]:
    """Send a request to a bus. Return the reply, the secrets in it, and the connection's local address.

    `preamble` is a message to send first.

    Raises:
        InputError: the peer does not respond, or is not a cluster bus.
    """
    is_connected = False

    async def query() -> tuple[T, ClusterSecrets | None, str]:
        nonlocal is_connected
        trio.socket.set_custom_hostname_resolver(BlockingResolver())  # `up --detach` forks afterwards
        connect = call_as_guest if peer.uses_password else call
        with trio.fail_after(REPLY_TIMEOUT_S):
            tls = HostTls(settings)
            async with await connect(peer.host, peer.port, identity, peer.secret, tls) as stream:
                if problem := release_problem(stream.peer):
                    raise PeerError(problem)
                is_connected = True
                if preamble is not None:
                    await stream.send(encode(preamble))
                await stream.send(encode(request))
                frame = await stream.receive()
        reply = None if frame is None else decode(frame)
        if isinstance(reply, ClusterInfoRedirect):
            raise WitnessError(peer, reply.cluster_map)
        if not isinstance(reply, kind):
            raise PeerError("the peer closed the connection")
        hidden = getattr(reply, "encrypted_secrets", b"")
        secrets = ClusterSecrets.from_json(stream.decrypt(hidden)) if hidden else None
        return reply, secrets, stream.local_host

    try:
        with _tls_settings(peer) as settings:
            return trio.run(query)
    except (PeerError, FrameError, MessageError, trio.BrokenResourceError) as exc:
        error_type = TlsRequiredError if isinstance(exc, PlaintextError) else InputError
        if isinstance(exc, PeerError) and isinstance(exc.__cause__, ssl.SSLError):
            error_type = TlsRejectedError
        elif isinstance(exc, InterruptedHandshakeError):
            error_type = UnreachableError
        elif is_connected and not isinstance(exc, FrameError | MessageError):
            error_type = UndecidedError
        raise error_type(f"the request to the cluster at {peer} failed: {exc}") from exc
    except (OSError, trio.TooSlowError) as exc:
        reason = "timed out" if isinstance(exc, trio.TooSlowError) else reason_of(exc)
        error_type = UndecidedError if is_connected else UnreachableError
        raise error_type(f"cannot reach a cluster bus at {peer}: {reason}") from exc


def _tls_settings(peer: JoinTarget) -> AbstractContextManager[Mapping[str, str]]:
    """Return a context manager that yields the TLS settings for the outgoing connection."""
    if not peer.makes_certificate:
        return nullcontext(peer.settings)
    return passing_certificate(peer.secret)
