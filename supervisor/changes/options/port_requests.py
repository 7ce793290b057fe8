"""Applies the port options of `up` to a cluster config. No I/O."""

from collections.abc import Callable, Collection, Mapping
from itertools import islice

import attrs

from pycluster.cluster.view import NODE_COUNT_MAX
from pycluster.node.proxy.spec import TIMEOUT_MS_DEFAULT
from pycluster.runtime.bind import PORT_MAX
from pycluster.supervisor.changes.checks.databases import cluster_databases_count, databases_count
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.ports import PORT_KINDS, Port
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.wording import join_with_and

PORTS_MAX = 15
"""Each port listens on up to 16 addresses, and all sockets are passed to a process in one message."""
_CONVERTIBLE_KINDS = ({"plain", "redis"}, {"proxy", "cache"})
_NODE_ORDER = ("plain", "redis", "memcached")


def apply_ports(
    config: ClusterConfig,
    requests: Collection[Port],
    *,
    is_free: Callable[[int], bool],
    new_id: Callable[[], str],
    replicas: int,
    remote_primaries: Mapping[int, str],
) -> ClusterConfig:
    """Return `config` with the requested ports closed, opened and changed. This is idempotent.

    A new port with its own shard gets a primary and `replicas` replicas, or one replica if `remote_primaries`
    names its primary on another host. The nodes take the next ports for which `is_free` holds. A closed port
    with its own nodes stays in the config until these nodes, which are marked as leaving, have been removed.

    Raises:
        InputError: a request conflicts with another port or a limit, or a port's target does not exist.
    """
    before, closed = config, closed_ports(config, requests)
    remaining = (each for each in config.ports.values() if each.has_own_shard or each not in closed)
    config = config.with_ports(remaining)
    for request in sorted(requests, key=lambda each: PORT_KINDS.index(each.kind)):
        if not request.is_closed:
            config = _open(config, request)
    for port in config.ports.values():
        _check_target(config, port, closed)
    added = (config.ports[number] for number in config.ports if number not in before.plain_ports)
    new_shards = [each for each in added if each.has_own_shard]
    for port in sorted(new_shards, key=lambda each: _NODE_ORDER.index(each.kind)):
        primary_id = remote_primaries.get(port.number)
        node_ports = choose_node_ports(config, 1 if primary_id else 1 + replicas, is_free)
        config = config.with_plain_port(port.number, node_ports, primary_id=primary_id, new_id=new_id)
    return config.with_closing_shards({each.number for each in closed if each.has_own_shard})


def closed_ports(config: ClusterConfig, requests: Collection[Port]) -> list[Port]:
    """Return the ports of `config` that `requests` close. Raises `InputError` for the wrong kind of port."""
    closed = []
    for request in (each for each in requests if each.is_closed):
        if not request.number:
            closed += [each for each in config.ports.values() if each.kind == request.kind]
        elif (port := config.ports.get(request.number)) is None:
            continue
        elif port.kind == request.kind:
            closed.append(port)
        # A start command may still close a plain port whose number a proxy or memcached port has reused.
        elif request.kind != "plain" or port.has_own_shard or port.kind == "cache":
            raise InputError(
                f"{request.close_option}: that is a {port.label} port; close it with `{port.close_option}`"
            )
    return closed


def _open(config: ClusterConfig, port: Port) -> ClusterConfig:
    if (old := config.ports.get(port.number)) is not None:
        _check_replacement(old, port)
    elif any(plan.port == port.number for plan in config.nodes):
        raise InputError(f"port {port.number} is already assigned to a node; choose another {port.option}")
    elif len(config.ports) >= PORTS_MAX:
        raise InputError(f"a cluster can have at most {PORTS_MAX} client ports in addition to its node ports")
    timeout_ms = port.timeout_ms or (old.timeout_ms if old else TIMEOUT_MS_DEFAULT)
    if port.splits_transactions is None:
        port = attrs.evolve(port, splits_transactions=old.splits_transactions if old else False)
    return config.with_ports([*config.ports.values(), attrs.evolve(port, timeout_ms=timeout_ms)])


def _check_replacement(old: Port, new: Port) -> None:
    """Raise `InputError` unless `new` may replace `old`. A port of another kind must serve the same data."""
    option, close_first = f"{new.option} {new}", f"close it first with `{old.close_option}`"
    if old.kind == new.kind:
        has_shard = old.has_own_shard or new.has_own_shard
        if old.kind == "memcached" and old != new and (has_shard or old.is_proxied != new.is_proxied):
            loss = ", which deletes its data" if old.has_own_shard else ""
            raise InputError(f"{option}: the port is already configured as {old}; {close_first}{loss}")
    elif new.kind == "redis" and old.kind == "proxy" and old.plain_port:
        raise InputError(
            f"{option}: that proxy port serves the data of port {old.plain_port}, and a new Redis port would "
            f"be empty. To keep the data, use `{new.option} {old.plain_port}`; port {new} then keeps working "
            "too"
        )
    elif new.kind == "redis" and old.kind in ("proxy", "cache"):
        raise InputError(
            f"{option}: that {old.label} port serves the data of all shards, and a new Redis port would be "
            f"empty. Choose another port, or {close_first}"
        )
    elif {old.kind, new.kind} not in _CONVERTIBLE_KINDS or old.plain_port != new.plain_port:
        raise InputError(f"port {old.number} is already a {old.label} port; choose another {new.option}")


def _check_target(config: ClusterConfig, port: Port, closed: Collection[Port]) -> None:
    """Raise `InputError` if `port` serves a shard or a database that does not exist or is being closed."""
    option, target = f"{port.option} {port}", config.ports.get(port.plain_port)
    if not port.plain_port:
        if port.database >= (count := cluster_databases_count(config.settings)):
            raise InputError(
                f"{option}: cluster-databases is {count}, so the highest database is {count - 1}"
            )
        return
    if port.database >= (count := databases_count(config.settings)):
        raise InputError(f"{option}: the database must be between 0 and {count - 1}")
    if port.has_own_shard:
        return
    if target is None or target.kind not in ("plain", "redis"):
        if target and target.is_proxied and port.kind == "memcached":
            raise InputError(
                f"{option}: port {target.number} is a {target.label} port; serve all shards with "
                f"`{port.option} {port.number}=cluster`, or name a Redis port"
            )
        available = join_with_and([*map(str, config.port_numbers("plain", "redis"))]) or "none"
        raise InputError(
            f"{option}: the cluster has no Redis or plain port {port.plain_port} (available: {available})"
        )
    if target in closed:
        raise InputError(
            f"{target.close_option}: {port.label} port {port.number} still serves this data; close it with "
            f"`{port.close_option}`"
        )


def check_node_count(config: ClusterConfig, added_count: int) -> None:
    """Raise `InputError` if new nodes would exceed the maximum size of a cluster."""
    if len(config.nodes) + added_count > NODE_COUNT_MAX:
        raise InputError(f"a cluster can have at most {NODE_COUNT_MAX} nodes")


def choose_node_ports(config: ClusterConfig, count: int, is_free: Callable[[int], bool]) -> list[int]:
    """Return the ports of `count` new nodes, above those of the existing nodes. Raises `InputError`."""
    check_node_count(config, count)
    highest = max((plan.port for plan in config.nodes), default=config.port - 1)
    unassigned = (port for port in range(highest + 1, PORT_MAX + 1) if port not in config.ports)
    ports = [*islice(filter(is_free, unassigned), count)]
    if len(ports) < count:
        raise InputError(f"cannot find {count} free ports above {highest}")
    return ports
