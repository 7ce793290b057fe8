"""The kinds of ports at which workloads run."""

import enum


class Port(enum.StrEnum):
    """A kind of port. The relay is on the second host; other single-address ports are on the first."""

    NODE = "node"
    UNIX = "unix"
    """The nodes' Unix sockets."""
    PLAIN = "plain"
    RELAY = "relay"
    """The plain port of a host that does not run its primary."""
    PROXY = "proxy"
    """A general proxy port for the plain port's shard."""
    REDIS = "redis"
    CACHE = "cache"
    MEMCACHED = "memcached"
    """A memcached port for the plain port's shard."""
    MEMCACHED_PROXY = "memcached-proxy"


ALL_PORTS = frozenset(Port)
CLUSTER_PORTS = frozenset({Port.NODE, Port.UNIX})
"""The ports at which the client routes its commands itself."""
MEMCACHED_PORTS = frozenset({Port.MEMCACHED, Port.MEMCACHED_PROXY})
RESP_PORTS = ALL_PORTS - MEMCACHED_PORTS
SHARDED_PORTS = CLUSTER_PORTS | {Port.CACHE, Port.MEMCACHED_PROXY}
"""The ports that serve the sharded keyspace."""
KEYSPACES = {
    Port.NODE: SHARDED_PORTS,
    Port.PLAIN: ALL_PORTS - SHARDED_PORTS - {Port.REDIS},
    Port.REDIS: frozenset({Port.REDIS}),
}
"""One port of each keyspace, with all ports that serve that keyspace."""


def keyspace_of(port: Port) -> Port:
    """Return the key in `KEYSPACES` of the keyspace that ``port`` serves."""
    return next(keyspace for keyspace, ports in KEYSPACES.items() if port in ports)
