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
    PLAIN_PROXY = "plain-proxy"
    MEMCACHED = "memcached"
    """A memcached port for the plain port's shard."""
    MEMCACHED_PROXY = "memcached-proxy"


ALL_PORTS = frozenset(Port)
CLUSTER_PORTS = frozenset({Port.NODE, Port.UNIX})
"""The ports at which the client routes its commands itself."""
MEMCACHED_PORTS = frozenset({Port.MEMCACHED, Port.MEMCACHED_PROXY})
REDIS_PORTS = ALL_PORTS - MEMCACHED_PORTS
SHARDED_PORTS = CLUSTER_PORTS | {Port.PROXY, Port.MEMCACHED_PROXY}
"""The ports that serve the sharded keyspace."""
PLAIN_PORTS = ALL_PORTS - SHARDED_PORTS
"""The ports that serve the plain port's keyspace."""
