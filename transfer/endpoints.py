"""Resolves the source or target of an import, backup or restore from a URL or a cluster directory."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any
lazy from ssl import SSLCertVerificationError

from pycluster.runtime.bind import connect_host
from pycluster.runtime.polling import poll
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.hints import format_command
from pycluster.transfer.errors import DisconnectedError, StaleDataError, TransferError
lazy from pycluster.client.address import Address
lazy from pycluster.client.cluster import Cluster
lazy from pycluster.client.errors import (
    AuthenticationError,
    ConnectionLostError,
    DeadlineExceededError,
    NoNodeReachableError,
    NoPermissionError,
    ProtocolError,
    UsageError,
)
lazy from pycluster.client.url import parse_url
lazy from pycluster.supervisor.configuration.cluster_config import ClusterConfig
lazy from pycluster.supervisor.diagnostics.hosts import lease_problem
lazy from pycluster.supervisor.directory.bus_state import has_other_hosts, load_cluster_map
lazy from pycluster.supervisor.directory.isolation import Shared, check_shared
lazy from pycluster.supervisor.directory.layout import ClusterDirectory
lazy from pycluster.supervisor.monitoring.connections.probe import client_options
lazy from pycluster.transfer.direct_addresses import DirectAddresses, direct_address
lazy from pycluster.transfer.freshness import RETRY_DELAY_S, WAIT_TIMEOUT_MS
lazy from pycluster.transfer.replies import is_unknown_database

TLS_URL_EXAMPLE = "rediss://HOST:PORT?ssl_ca_certs=FILE"
CONNECT_TIMEOUT_S = 4.0
"""Commands do not retry their first connection, whose attempt gets half of this time."""

Endpoint = tuple[list[tuple[str, int]], dict[str, Any]]
"""Seed addresses and client settings."""


def endpoint_from_url(text: str, password: str | None) -> Endpoint:
    """Parse a URL or HOST:PORT into an endpoint. `password` is used if the URL contains none.

    Raises:
        UsageError: the URL has no host, or selects a database.
    """
    parsed = parse_url(text if "://" in text else f"redis://{text}")
    settings: dict[str, Any] = {
        name: value
        for name, value in parsed.settings.items()
        if name in ("username", "password") or name.startswith("ssl")
    }
    if settings.get("password") is None and password is not None:
        settings["password"] = password
    if parsed.settings.get("database"):
        raise UsageError("the URL must not select a database: all databases are copied")
    return list(parsed.seeds), settings


def endpoint_name(endpoint: Endpoint) -> str:
    """Return a URL for messages and manifests: the scheme and addresses, without credentials or settings."""
    seeds, settings = endpoint
    addresses = ",".join(str(Address(*seed)) for seed in seeds)
    return f"{'rediss' if settings.get('ssl') else 'redis'}://{addresses}"


def cluster_endpoint(path: Path) -> Endpoint:
    """Return the endpoint of the sharded nodes in a cluster directory. Raises InputError if it has no
    cluster.
    """
    directory, config = open_cluster(path)
    check_shared(directory, Shared.NETWORK)
    seeds = [(connect_host(config.host), plan.port) for plan in config.sharded_nodes]
    return seeds, _client_settings(directory, config)


def endpoints_by_port(path: Path) -> dict[int, Endpoint]:
    """Return the endpoints in a cluster directory by plain port. Port 0 is the sharded keyspace, if it has
    local nodes.
    """
    directory, config = open_cluster(path)
    seeds, settings = cluster_endpoint(path)
    endpoints: dict[int, Endpoint] = {0: (seeds, settings)} if seeds else {}
    for port in config.plain_ports:
        endpoints[port] = ([shard_address(directory, config, port)], settings)
    return endpoints


def shards_target_warning(path: Path) -> str:
    """Return the warning for data that goes to the shards of a cluster; empty if it has no Redis port."""
    _directory, config = open_cluster(path)
    options = " or ".join(f"--redis-port {port}" for port in config.port_numbers("redis"))
    return options and (
        f"the target is the shards of the cluster in {path}, which may evict keys, and not its Redis port; "
        f"for job queues and other data of a Redis port, use {options}"
    )


def shard_address(directory: ClusterDirectory, config: ClusterConfig, plain_port: int) -> tuple[str, int]:
    """Return the host and port at which the primary of a shard without slots accepts the cluster secret."""
    if plain_port in config.port_numbers("redis", "memcached"):
        # No node serves the Redis protocol at these ports.
        return _primary_address(directory, config, plain_port)
    if plain_port in config.relayed_ports and all(
        shard.plain_port != plain_port for shard in load_cluster_map(directory).shards
    ):
        raise _no_shard_error(directory, plain_port)
    return connect_host(config.host), plain_port


def all_endpoints(path: Path) -> dict[int, Endpoint]:
    """Like `endpoints_by_port`, but including the shards that have no node on this host.

    Raises:
        StaleDataError: this host has no lease, so its cluster map may lack shards.
    """
    directory, config = open_cluster(path)
    if not has_other_hosts(directory):
        return endpoints_by_port(path)
    _wait_for_lease(directory)
    endpoints = endpoints_by_port(path)
    ports = {
        shard.plain_port for shard in load_cluster_map(directory).shards if shard.plain_port or shard.slots
    }
    for port in ports - endpoints.keys():
        endpoints[port] = ([_primary_address(directory, config, port)], _client_settings(directory, config))
    return dict(sorted(endpoints.items()))


def current_primaries(path: Path, plain_port: int) -> list[tuple[str, int]]:
    """Return the node addresses of a keyspace's primaries in the latest map of a cluster directory."""
    return list(_primary_addresses(*open_cluster(path), plain_port))


def _client_settings(directory: ClusterDirectory, config: ClusterConfig) -> dict[str, Any]:
    return {**client_options(config), "address_remap": DirectAddresses(directory, config)}


def _wait_for_lease(directory: ClusterDirectory) -> None:
    check_shared(directory, Shared.LEASE)
    for _ in poll(WAIT_TIMEOUT_MS / 1_000, RETRY_DELAY_S):
        if not (reason := lease_problem(directory)):
            return
    raise StaleDataError("this host", f"it has no lease. {reason}")


def _primary_address(directory: ClusterDirectory, config: ClusterConfig, plain_port: int) -> tuple[str, int]:
    """Return the host and node port of the primary of the shard behind `plain_port`."""
    if (address := next(_primary_addresses(directory, config, plain_port), None)) is None:
        raise _no_shard_error(directory, plain_port)
    return address


def _primary_addresses(
    directory: ClusterDirectory, config: ClusterConfig, plain_port: int
) -> Iterator[tuple[str, int]]:
    cluster_map = load_cluster_map(directory)
    for shard in cluster_map.shards:
        if shard.plain_port == plain_port:
            yield direct_address(config, cluster_map.addressed_member(shard.primary_id))


def _no_shard_error(directory: ClusterDirectory, plain_port: int) -> SupervisorError:
    return SupervisorError(
        f"port {plain_port} has no shard: try again if it is being opened or closed; if its hosts were lost, "
        f"recreate it with `{format_command('recover', directory.path)}`"
    )


def unreachable_message(side: str, error: Any, settings: dict[str, Any]) -> str:
    """Build the message for a failure to connect to any seed. ``error`` is the NoNodeReachableError."""
    # The refusal of protected mode names its own remedies.
    if _has_cause(error, AuthenticationError) and "DENIED" not in str(error):
        detail = "wrong username or password" if settings.get("password") else "a password is required"
        return f"authentication to the {side} failed: {detail}; the URL format is redis://[USER:PASSWORD@]HOST:PORT"
    if _has_cause(error, NoPermissionError):
        user = settings.get("username") or "default"
        return (
            f"the {side} does not allow the user {user} to run CLUSTER SLOTS, which is needed to locate "
            f"keys; add the ACL rule '+cluster|slots' to that user"
        )
    reasons = "; ".join(str(cause) for _address, cause in error.causes)
    if is_unknown_database(reasons):
        database = settings.get("database", 0)
        return (
            f"the {side} has no database {database}: start it with --cluster-databases {database + 1} or "
            "more (--databases for a Redis port or standalone server)"
        )
    if _has_cause(error, SSLCertVerificationError) and "ssl_ca_certs" not in settings:
        reasons += f"; pass the CA certificate with {TLS_URL_EXAMPLE} (after `up --tls`, it is tls/ca.crt)"
    elif _has_cause(error, ProtocolError) or any(
        isinstance(cause.__cause__, ConnectionLostError | DeadlineExceededError)
        for _address, cause in error.causes
    ):
        reasons += "; check that this port serves Redis clients, and is not a memcached, HTTP or bus port"
    return f"the {side} cannot be reached: {reasons}"


@contextmanager
def translate_tls_file_errors(side: str) -> Iterator[None]:
    """Raise a TransferError if a client's constructor cannot load its certificate files."""

    try:
        yield
    except OSError as exc:
        raise TransferError(f"cannot load the TLS files for the {side}: {exc.strerror or exc}") from exc


@contextmanager
def connect_endpoint(side: str, endpoint: Endpoint, **extra_settings: Any) -> Iterator[Cluster[bytes]]:
    """Connect a blocking client to an endpoint. ``extra_settings`` holds additional client settings.

    Raises:
        TransferError: no seed accepted the connection. The message names ``side``.
    """
    ((host, port), *others), settings = endpoint
    settings = {"connect_timeout_s": CONNECT_TIMEOUT_S, **settings, **extra_settings}
    with translate_tls_file_errors(side):
        client = Cluster(host, port, seeds=others, **settings)
    # Use `closing`: the client's own context manager would connect before the error can be translated.
    with closing(client):
        try:
            client.connect()
        except NoNodeReachableError as exc:
            is_closed = _has_cause(exc, ConnectionLostError, ConnectionResetError, BrokenPipeError)
            error_type = DisconnectedError if is_closed else TransferError
            raise error_type(unreachable_message(side, exc, settings)) from exc
        yield client


def _has_cause(error: Any, *kinds: type[Exception]) -> bool:
    """Whether an attempt of a `NoNodeReachableError` failed with, or because of, one of these errors."""
    return any(isinstance(each, kinds) for _, cause in error.causes for each in (cause, cause.__cause__))
