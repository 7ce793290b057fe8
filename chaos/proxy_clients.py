"""Clients that know only the address of a proxy port, and never retry."""

import itertools
from collections.abc import Callable, Sequence
from contextlib import closing
from typing import Any

from pycluster.chaos.access import Access
from pycluster.chaos.topology import Endpoint
from pycluster.client import Cluster, ClusterError
from pycluster.supervisor.errors import InputError

CLIENT_SETTINGS: dict[str, Any] = {
    "retries_max": 0,
    "idempotency_tokens": False,
    "unix_sockets": False,
    "decode_responses": True,
    # Longer than the proxy's own timeout, so that the proxy decides the outcome of a request.
    "timeout_s": 60.0,
}


def proxy_client_factory(
    endpoints: Sequence[Endpoint], access: Access | None = None
) -> Callable[[], Cluster[str]]:
    """Return a factory that assigns its clients to the proxy ports round-robin.

    Raises:
        InputError: There is no proxy port, or it is unreachable or requires a password.
    """
    if not endpoints:
        raise InputError("--proxy needs a proxy port for the cluster's slots; add one with `up --proxy-port`")
    targets = itertools.cycle([each.target for each in endpoints])

    def connect() -> Cluster[str]:
        target = next(targets)
        if access is not None:
            return Cluster(target.host, target.port, **access.client_options, **CLIENT_SETTINGS)
        context = None if target.tls is None else target.tls.context(server_side=False)
        return Cluster(target.host, target.port, ssl_context=context, **CLIENT_SETTINGS)

    try:
        with closing(connect()) as client:
            client.ping()
    except ClusterError as exc:
        user = access.user if access else "the default user without a password"
        raise InputError(f"--proxy cannot connect as {user}: {exc}") from exc
    return connect
