"""Adds this host to a cluster that runs on other hosts, for `up --join`."""

import time
from collections.abc import Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import TYPE_CHECKING, Self, TypeVar

import attrs

from pycluster.bus.spec import NODE_TIMEOUT_MS
from pycluster.runtime import clock
from pycluster.runtime.bind import PORT_MAX, is_loopback
from pycluster.runtime.user_lines import USERS, each_line, user_name, with_password
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, file_error
from pycluster.supervisor.settings import tls_settings

if TYPE_CHECKING:
    from pycluster.bus.peers.handshake import PeerIdentity
    from pycluster.cluster.charter.charter import ClusterMap
    from pycluster.cluster.messages.hosts import ClusterInfoReply, ClusterSecrets, NodeSlots

ANSWER_S = 10
TAKEOVER_MS, LOOK_S = 15_000, 0.5
"""How long to wait for a new coordinator after the current one is lost, and how often to poll."""
SAME_EVERYWHERE = {
    "consistency": "eventual",
    "ack-replicas": "1",
    "cluster-node-timeout": str(NODE_TIMEOUT_MS),
    "appendonly": "no",
    "appendfsync": "everysec",
}
"""Settings that must match on all hosts because the coordinator relies on them, with their defaults."""
OF_ONE_HOST = ("aclfile", "unixsocket", "dir", *tls_settings.OF_ONE_HOST)
"""Settings that name local files, and so are not copied from other hosts."""

T = TypeVar("T")


class TlsNeededError(InputError):
    """The other hosts only accept TLS connections."""


class UnreachableError(InputError):
    """The connection failed, so no request was sent."""


@attrs.frozen(kw_only=True)
class Invitation:
    """The address of one of the cluster's buses, and the secret needed to join.

    With `is_guest`, `secret` is the nodes' password instead. `settings` are this host's own; their TLS
    settings determine how to connect. With `makes_certificate`, the certificate is generated instead of
    configured.
    """

    host: str
    port: int
    secret: str = attrs.field(repr=False)
    is_guest: bool = False
    settings: Mapping[str, str] = attrs.field(factory=dict, repr=False)
    makes_certificate: bool = False

    @classmethod
    def read(
        cls, address: str, secret: str, settings: Mapping[str, str], *, makes_certificate: bool = False
    ) -> Self:
        """Parse the value of `--join`. Raises `InputError`."""
        host, _, port = address.rpartition(":")
        host = host.removeprefix("[").removesuffix("]")
        if not host or not port.isdecimal() or not 0 < int(port) <= PORT_MAX:
            raise InputError(f"--join {address!r}: expected HOST:BUSPORT")
        return cls(
            host=host,
            port=int(port),
            secret=secret,
            settings=settings,
            makes_certificate=makes_certificate,
        )

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"


@attrs.define
class Guest:
    """The state of this host while it joins a cluster."""

    invitation: Invitation
    identity: "PeerIdentity"
    cluster: "ClusterInfoReply"

    @classmethod
    def arrive(cls, invitation: Invitation, *, bind_host: str, announce_host: str, bus_port: int) -> Self:
        """Contact the cluster and fetch its description.

        Raises:
            InputError: the cluster does not respond, the secret is wrong, or its hosts could not reach this
                one.
        """
        from pycluster.bus.peers.handshake import PeerIdentity
        from pycluster.cluster.messages.hosts import ClusterInfoReply, ClusterInfoRequest
        from pycluster.cluster.view import WILDCARD_HOSTS

        stranger = PeerIdentity(host_id=clock.new_node_id(), reads_hidden=True)
        ask = partial(_ask, me=stranger, request=ClusterInfoRequest(), kind=ClusterInfoReply)
        try:
            cluster, told, local_host = ask(invitation)
        except TlsNeededError as refusal:
            # Retry with a generated certificate, so that the user need not know that the cluster uses
            # `--tls`.
            if invitation.settings.get("tls-cert-file") or invitation.is_guest:
                raise
            invitation = attrs.evolve(invitation, makes_certificate=True)
            try:
                cluster, told, local_host = ask(invitation)
            except InputError:
                raise refusal from None
        if told is not None:
            cluster = attrs.evolve(cluster, secret=told.secret, settings=told.settings)
        if not announce_host and is_loopback(bind_host) and not is_loopback(local_host):
            raise InputError(
                f"the cluster's other hosts cannot reach nodes that listen on {bind_host}; add "
                f"--bind {local_host}"
            )
        host = announce_host or (local_host if bind_host in WILDCARD_HOSTS else bind_host)
        return cls(invitation, attrs.evolve(stranger, bus_host=host, bus_port=bus_port), cluster)

    def settings(self, up_options: Mapping[str, str]) -> dict[str, str]:
        """Merge the cluster's settings with this host's options. Raises `InputError` if they conflict."""
        shared = self.cluster.settings
        for name, default in SAME_EVERYWHERE.items():
            there = shared.get(name, default)
            if up_options.get(name, there) != there:
                raise InputError(
                    f"--{name} must be the same on all hosts, and the cluster uses --{name} {there}"
                )
        settings = {name: value for name, value in shared.items() if name not in OF_ONE_HOST} | {**up_options}
        if USERS in up_options:
            # Keep the cluster's users in addition to those that this host defines.
            named = each_line(up_options[USERS])
            names = {user_name(line) for line in named}
            kept = [line for line in each_line(shared.get(USERS, "")) if user_name(line) not in names]
            lines = "\n".join(kept)
            if "requirepass" in up_options:
                lines = with_password(lines, up_options["requirepass"])
            settings[USERS] = "\n".join([*each_line(lines), *named])
        return settings

    def with_certificate(self, config: ClusterConfig) -> ClusterConfig:
        """Return `config` with a generated certificate enabled if the other hosts generate theirs."""
        if not self.cluster.generates_certificates or config.settings.get("tls-cert-file"):
            return config
        return config.with_own_certificate(self.cluster.tls_names)

    def plan(self, *, port: int, nodes: int | None, primaries: int) -> tuple[NodePlan, ...]:
        """Plan this host's nodes: new primaries without slots first, then replicas of existing primaries.

        If `nodes` is None, there is one replica for each shard that can be replicated.
        """
        from pycluster.cluster.care.spreading_copies import primaries_to_replicate, replicable_shard_count

        cluster_map = self.cluster.cluster_map
        count = primaries + replicable_shard_count(cluster_map) if nodes is None else nodes
        primary_ids = primaries_to_replicate(cluster_map, self.identity.host_id, count - primaries)
        plain_ports = {shard.primary_id: shard.plain_port for shard in cluster_map.shards}
        roles = [*(None for _ in range(count - len(primary_ids))), *primary_ids]
        return tuple(
            NodePlan(
                node_id=clock.new_node_id(),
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

    def join(
        self, config: ClusterConfig, slots: Iterable["NodeSlots"] = ()
    ) -> tuple["ClusterMap", ClusterConfig]:
        """Join the cluster with the nodes of `config` and the slots that they own.

        Returns the first cluster map that includes this host, and the updated config. Call `move_in` next.

        Raises:
            InputError: the cluster rejected this host. Nothing was changed.
        """
        from pycluster.bus.runner.runner import COULD_NOT_DECIDE
        from pycluster.cluster.messages.hosts import JoinReply, JoinRequest
        from pycluster.supervisor.directory.state import planned

        request = JoinRequest(nodes=tuple(planned(config, config.nodes)), slots=tuple(slots))
        end_ms = clock.monotonic_ms() + TAKEOVER_MS
        while True:
            there = self._coordinator()
            try:
                found = attrs.evolve(request, contacted_address=there.host)
                answer, told, _ = _ask(there, self.identity, found, JoinReply)
            except UnreachableError:
                if there == self.invitation or clock.monotonic_ms() > end_ms:
                    raise
                # The coordinator may be the dead host that this one replaces; the other hosts will soon elect
                # a new one.
                time.sleep(LOOK_S)
                self._learn_coordinator()
                continue
            # Hosts that have just started or lost their coordinator may have elected another in the meantime.
            is_undecided = answer.problem.startswith(COULD_NOT_DECIDE) and clock.monotonic_ms() <= end_ms
            if not (is_undecided and self._learn_coordinator()):
                break
        if answer.cluster_map is None:
            raise InputError(f"the cluster rejected this host: {answer.problem}")
        if told is not None:
            config = attrs.evolve(config, secret=told.secret, bus_secret=told.bus_secret)
        return answer.cluster_map, attrs.evolve(config, cluster_id=answer.cluster_map.cluster_id)

    def _learn_coordinator(self) -> bool:
        """Look up the current coordinator. Return True if it has changed."""
        from pycluster.cluster.messages.hosts import ClusterInfoReply, ClusterInfoRequest

        newer, _, _ = _ask(self.invitation, self.identity, ClusterInfoRequest(), ClusterInfoReply)
        before, self.cluster = self.cluster, attrs.evolve(self.cluster, coordinator=newer.coordinator)
        return newer.coordinator != before.coordinator

    def _coordinator(self) -> Invitation:
        """Return where to send the join request: the coordinator if it has an address, otherwise the `--join`
        host.
        """
        record = self.cluster.cluster_map.hosts_by_id.get(self.cluster.coordinator)
        if record is None or not record.bus_port:
            return self.invitation
        return attrs.evolve(self.invitation, host=record.bus_host, port=record.bus_port)


def move_in(
    directory: ClusterDirectory, config: ClusterConfig, cluster_map: "ClusterMap", host_id: str
) -> None:
    """Write the state and config files of a host that has joined. Its bus must not be running.

    Raises:
        SupervisorError: the directory cannot be written.
    """
    from pycluster.cluster.votes.memory import initial_state
    from pycluster.files.first_state import STATE_NAME
    from pycluster.files.state_file import StateFile

    try:
        StateFile(directory.path / STATE_NAME).save(initial_state(cluster_map, host_id))
    except OSError as exc:
        raise file_error(f"cannot write to {directory.path}", exc) from exc
    directory.write(config)


def ask_secrets(there: Invitation) -> "ClusterSecrets | None":
    """Fetch another host's secrets. Return None if it does not respond or does not support rotating them."""
    from pycluster.bus.peers.handshake import PeerIdentity
    from pycluster.cluster.messages.hosts import ClusterInfoReply, ClusterInfoRequest

    me = PeerIdentity(host_id=clock.new_node_id(), reads_hidden=True)
    try:
        _answer, told, _local_host = _ask(there, me, ClusterInfoRequest(), ClusterInfoReply)
    except InputError:
        return None
    return told


def _ask(
    there: Invitation, me: "PeerIdentity", request: object, kind: type[T]
) -> tuple[T, "ClusterSecrets | None", str]:
    """Send a request to a bus. Return the reply, the secrets in it, and the connection's local address.

    Raises:
        InputError: the peer does not respond, or is not a cluster bus.
    """
    import trio

    from pycluster.bus.peers.handshake import PeerError
    from pycluster.bus.peers.stream import call, call_as_guest, reason_of
    from pycluster.bus.peers.tls import ONLY_TLS, HostTls
    from pycluster.cluster.messages.hosts import ClusterSecrets
    from pycluster.cluster.messages.local import MessageError, decode, encode
    from pycluster.runtime.frames import FrameError

    is_connected = False

    async def ask() -> tuple[T, ClusterSecrets | None, str]:
        nonlocal is_connected
        connect = call_as_guest if there.is_guest else call
        with trio.fail_after(ANSWER_S):
            tls = HostTls(settings)
            async with await connect(there.host, there.port, me, there.secret, tls) as stream:
                is_connected = True
                await stream.send(encode(request))
                frame = await stream.receive()
        answer = None if frame is None else decode(frame)
        if not isinstance(answer, kind):
            raise PeerError("the peer closed the connection")
        hidden = getattr(answer, "hidden", b"")
        told = ClusterSecrets.from_json(stream.decrypt(hidden)) if hidden else None
        return answer, told, stream.local_host

    try:
        with _tls_settings(there) as settings:
            return trio.run(ask)
    except (PeerError, FrameError, MessageError, trio.BrokenResourceError) as exc:
        kind_of_error = TlsNeededError if str(exc) == ONLY_TLS else InputError
        raise kind_of_error(f"cannot join the cluster at {there}: {exc}") from exc
    except (OSError, trio.TooSlowError) as exc:
        reason = "timed out" if isinstance(exc, trio.TooSlowError) else reason_of(exc)
        kind_of_error = InputError if is_connected else UnreachableError
        raise kind_of_error(f"cannot reach a cluster bus at {there}: {reason}") from exc


def _tls_settings(there: Invitation) -> AbstractContextManager[Mapping[str, str]]:
    """Return a context manager that yields the TLS settings for the outgoing connection."""
    if not there.makes_certificate:
        return nullcontext(there.settings)
    from pycluster.runtime.own_certificate import passing_certificate

    return passing_certificate(there.secret)
