# Generated from the engine's settings table by scripts/generate settings. Do not edit.
"""The names and aliases of the settings by scope and by tag; see `crates/config/src/table/scope.rs`."""

PER_PORT_SETTINGS = (
    "appendfsync",
    "appendonly",
    "consistency",
    "coordination-memory-max",
    "eviction-protect",
    "item-size-max",
    "lfu-decay-time",
    "lfu-log-factor",
    "maxmemory",
    "maxmemory-clients",
    "maxmemory-policy",
    "maxmemory-samples",
    "sentinel-master-names",
)
"""The settings that a plain port can override."""

PER_HOST_SETTINGS = (
    "aclfile",
    "appenddirname",
    "appendfilename",
    "availability-zone",
    "bind",
    "bind-source-addr",
    "cluster-announce-bus-port",
    "cluster-announce-client-ipv4",
    "cluster-announce-client-ipv6",
    "cluster-announce-client-port",
    "cluster-announce-client-tls-port",
    "cluster-announce-hostname",
    "cluster-announce-human-nodename",
    "cluster-announce-ip",
    "cluster-announce-port",
    "cluster-announce-tls-port",
    "cluster-config-file",
    "cluster-port",
    "dbfilename",
    "replica-announce-ip",
    "replica-announce-port",
    "slave-announce-ip",
    "slave-announce-port",
    "socket-mark-id",
    "tls-auth-clients",
    "tls-auth-clients-user",
    "tls-auto-reload-interval",
    "tls-ca-cert-dir",
    "tls-ca-cert-file",
    "tls-cert-file",
    "tls-ciphers",
    "tls-ciphersuites",
    "tls-client-cert-file",
    "tls-client-key-file",
    "tls-client-key-file-pass",
    "tls-cluster",
    "tls-dh-params-file",
    "tls-key-file",
    "tls-key-file-pass",
    "tls-port",
    "tls-prefer-server-ciphers",
    "tls-protocols",
    "tls-replication",
    "tls-required",
    "tls-session-cache-size",
    "tls-session-cache-timeout",
    "tls-session-caching",
    "unixsocketgroup",
    "unixsocketperm",
)
"""The settings that refer to one host's addresses, files or certificates."""

PER_NODE_SETTINGS = (
    "dir",
    "logfile",
    "pidfile",
    "port",
    "replicaof",
    "slaveof",
    "unixsocket",
)
"""The settings that the cluster assigns to each node."""

SECRET_SETTINGS = (
    "masterauth",
    "masteruser",
    "primaryauth",
    "primaryuser",
    "requirepass",
    "tls-client-key-file-pass",
    "tls-key-file-pass",
    "user",
)
"""The settings whose values are never shown."""

BACKED_UP_SETTINGS = (
    "appendfsync",
    "appendonly",
    "maxmemory",
    "maxmemory-policy",
    "notify-keyspace-events",
    "save",
)
"""The settings that a backup from a server's URL stores."""

CUMULATIVE_SETTINGS = (
    "client-output-buffer-limit",
    "eviction-protect",
    "save",
)
"""The settings whose repeated lines accumulate. For all others, the last line wins."""

FAILOVER_SETTINGS = (
    "ack-replicas",
    "cluster-allow-replica-migration",
    "cluster-migration-barrier",
    "consistency",
)
"""The settings that each bus reads at startup, which `CONFIG SET` at a port cannot change."""

HOST_LINK_SETTINGS = (
    "tls-ca-cert-dir",
    "tls-ca-cert-file",
    "tls-cert-file",
    "tls-client-cert-file",
    "tls-client-key-file",
    "tls-client-key-file-pass",
    "tls-cluster",
    "tls-key-file",
    "tls-key-file-pass",
    "tls-protocols",
    "tls-required",
)
"""The settings that also configure TLS between hosts."""

MULTI_VALUE_SETTINGS = (
    "bind",
    "client-output-buffer-limit",
    "latency-tracking-info-percentiles",
    "oom-score-adj-values",
    "replicaof",
    "save",
    "shutdown-on-sigint",
    "shutdown-on-sigterm",
    "slaveof",
)
"""The settings that take multiple values. All others take exactly one."""

PASSWORD_SETTINGS = (
    "masterauth",
    "primaryauth",
    "requirepass",
    "tls-client-key-file-pass",
    "tls-key-file-pass",
)
"""The settings that can also be read from a file: ``--NAME-file FILE``."""

PATH_SETTINGS = (
    "aclfile",
    "logfile",
    "pidfile",
    "tls-ca-cert-dir",
    "tls-ca-cert-file",
    "tls-cert-file",
    "tls-client-cert-file",
    "tls-client-key-file",
    "tls-key-file",
    "unixsocket",
)
"""The paths that are relative to the directory in which the user runs the command."""

UNIFORM_SETTINGS = {
    "ack-replicas": "1",
    "appendfsync": "everysec",
    "appendonly": "no",
    "cluster-databases": "1",
    "cluster-node-timeout": "2000",
    "consistency": "eventual",
}
"""The settings that failover requires to match on all hosts, with their defaults."""

UNIQUE_SETTINGS = (
    "cluster-announce-port",
    "dir",
    "logfile",
    "pidfile",
    "port",
    "replica-announce-port",
    "slave-announce-port",
)
"""The settings that differ on every node."""
