"""Generates and rotates the cluster's secrets, on which all hosts must agree."""

from collections.abc import Mapping, Sequence
from hashlib import sha256
from typing import NamedTuple

import attrs
import hiredis

from pycluster.runtime import clock
from pycluster.runtime.member_login import INTERNAL_USER, secrets_of
from pycluster.supervisor.changes.joining import JoinTarget, query_host_info
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import has_other_hosts, load_persistent_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, StartError
from pycluster.supervisor.monitoring.connections.probe import Target, execute


class Secrets(NamedTuple):
    """The bus secret and the node secret. Tuple ordering gives all hosts the same total order."""

    bus: str
    node: str


def without_weak_secrets(
    directory: ClusterDirectory, before: ClusterConfig, config: ClusterConfig, *, takes_guests: bool
) -> ClusterConfig:
    """Return `config` with new secrets if `before` has weak secrets that an older version derived.

    If other hosts share the secrets, the config is only marked for rotation, and the running hosts rotate
    them together. `takes_guests` means that the host was started as a node that accepts joins by password.
    """
    if not config.takes_guests and (
        takes_guests or before.secret == _legacy_password_secret(before.settings)
    ):
        secrets = Secrets(config.bus_secret, config.secret)
        config = attrs.evolve(_with_secrets(config, secrets, before=secrets), takes_guests=True)
    if len(secrets_of(config.secret)) > 1 and not (
        adoption.is_up(directory, config) or has_other_hosts(directory)
    ):
        config = _with_secrets(config, _new_secrets())
    return config


def next_rotation_step(directory: ClusterDirectory, config: ClusterConfig) -> ClusterConfig | None:
    """Return the config for the next step of a secret rotation, or None while waiting for other hosts.
    Blocks.
    """
    own, before = map(Secrets, secrets_of(config.bus_secret), secrets_of(config.secret), strict=False)
    others: list[Secrets] = []
    state = load_persistent_state(directory)
    for host in (each for each in state.committed_map.hosts if each.host_id != state.host_id):
        peer = JoinTarget(
            host=host.bus_host, port=host.bus_port, secret=config.bus_secret, settings=config.settings
        )
        try:
            _cluster, peer_secrets, _address = query_host_info(peer)
        except InputError:
            return None
        if peer_secrets is None:
            return None
        others.append(Secrets(secrets_of(peer_secrets.bus_secret)[0], secrets_of(peer_secrets.secret)[0]))
    secrets, is_complete = choose_secrets(own, before, others, _new_secrets())
    if secrets == own and not is_complete:
        return None
    return _with_secrets(config, secrets, before=None if is_complete else before)


def choose_secrets(
    own: Secrets, before: Secrets, others: Sequence[Secrets], new: Secrets
) -> tuple[Secrets, bool]:
    """Return the secrets to adopt, and whether the old secrets `before` can be dropped.

    `others` are the current secrets of the other hosts. A host that has adopted anything other than `before`
    never generates new secrets and only switches to secrets that sort lower. So once all hosts have been
    observed with the same secrets, none will switch again.
    """
    known = {own, *others} - {before}
    best = min(known, default=new)
    return best, all(each == best for each in others)


def set_node_secret(directory: ClusterDirectory, config: ClusterConfig, secret: str) -> None:
    """Set the secret of the running nodes, so that they accept no other secret. Blocks.

    Raises:
        StartError: a node does not respond or rejects the secret.
    """
    for plan in config.nodes:
        if adoption.running_node(directory, plan) is None:
            continue
        try:
            [reply] = execute(
                Target.for_local_node(config, plan), [("AUTH", INTERNAL_USER, "SECRET", secret)]
            )
        except OSError as exc:
            raise StartError(f"cannot set the cluster secret on node {plan.name}: {exc}") from exc
        if isinstance(reply, hiredis.ReplyError):
            raise StartError(f"node {plan.name} rejected the cluster secret: {reply}")


def _with_secrets(config: ClusterConfig, secrets: Secrets, *, before: Secrets | None = None) -> ClusterConfig:
    bus, node = (list(pair) for pair in zip(secrets, before or secrets, strict=True))
    count = 1 if before is None else 2
    return attrs.evolve(config, bus_secret="\n".join(bus[:count]), secret="\n".join(node[:count]))


def _new_secrets() -> Secrets:
    return Secrets(clock.new_secret(), clock.new_secret())


def _legacy_password_secret(settings: Mapping[str, str]) -> str:
    """Return the secret that older versions derived from the password of individually started nodes."""
    password = settings.get("primaryauth") or settings.get("masterauth") or settings.get("requirepass") or ""
    return sha256(f"pycluster node {password}".encode()).hexdigest()
