//! Cluster settings. Most are inert, because a node learns the cluster's state from its host's bus.

use super::{AllowedValues, INT_MAX, Kind, LONG_MAX, SIZE_MAX, Scope, Setting, Tag, noop_setting, row};

const PORT_RANGE: AllowedValues = AllowedValues::Range(0, 65_535);

pub(super) const TABLE: &[Setting] = &[
    noop_setting(
        "cluster-enabled",
        "no",
        AllowedValues::DefaultOnly("cluster nodes are started by pycluster up"),
    )
    .startup_only(),
    noop_setting("cluster-node-timeout", "2000", AllowedValues::Range(0, LONG_MAX))
        .with_unit("ms")
        .read_elsewhere()
        .accepts_current_value()
        .tags(&[Tag::Uniform]),
    noop_setting("cluster-require-full-coverage", "no", AllowedValues::Flag)
        .read_elsewhere()
        .accepts_current_value(),
    flag!("cluster-allow-reads-when-down", cluster_allow_reads_when_down),
    noop_setting("cluster-allow-pubsubshard-when-down", "yes", AllowedValues::Flag),
    noop_setting("cluster-allow-replica-migration", "yes", AllowedValues::Flag)
        .read_elsewhere()
        .tags(&[Tag::Failover]),
    noop_setting("cluster-announce-bus-port", "0", PORT_RANGE).scope(Scope::Host),
    noop_setting("cluster-announce-client-ipv4", "", AllowedValues::Any).scope(Scope::Host),
    noop_setting("cluster-announce-client-ipv6", "", AllowedValues::Any).scope(Scope::Host),
    noop_setting("cluster-announce-client-port", "0", PORT_RANGE).scope(Scope::Host),
    noop_setting("cluster-announce-client-tls-port", "0", PORT_RANGE).scope(Scope::Host),
    noop_setting("cluster-announce-hostname", "", AllowedValues::Host).read_elsewhere().scope(Scope::Host),
    noop_setting("cluster-announce-human-nodename", "", AllowedValues::Any).scope(Scope::Host),
    noop_setting("cluster-announce-ip", "", AllowedValues::Host).read_elsewhere().scope(Scope::Host),
    noop_setting("cluster-announce-port", "0", PORT_RANGE)
        .read_elsewhere()
        .scope(Scope::Host)
        .tags(&[Tag::Unique]),
    noop_setting("cluster-announce-tls-port", "0", PORT_RANGE).scope(Scope::Host),
    noop_setting("cluster-blacklist-ttl", "60", AllowedValues::Range(-INT_MAX - 1, INT_MAX)).with_unit("s"),
    noop_setting("cluster-config-file", "nodes.conf", AllowedValues::Any).startup_only().scope(Scope::Host),
    noop_setting("cluster-config-save-behavior", "sync", AllowedValues::Keywords(&["sync", "best-effort"])),
    integer!("cluster-databases", cluster_databases, 1, INT_MAX).startup_only().tags(&[Tag::Uniform]),
    memory!("cluster-link-sendbuf-limit", cluster_link_sendbuf_limit, 0, SIZE_MAX),
    noop_setting("cluster-manual-failover-timeout", "5000", AllowedValues::Range(1, INT_MAX)).with_unit("ms"),
    noop_setting("cluster-migration-barrier", "1", AllowedValues::Range(0, INT_MAX))
        .read_elsewhere()
        .tags(&[Tag::Failover]),
    noop_setting("cluster-port", "0", PORT_RANGE).startup_only().scope(Scope::Host),
    noop_setting(
        "cluster-preferred-endpoint-type",
        "ip",
        AllowedValues::Keywords(&["ip", "hostname", "unknown-endpoint"]),
    )
    .read_elsewhere(),
    noop_setting("cluster-replica-no-failover", "no", AllowedValues::Flag)
        .alias("cluster-slave-no-failover")
        .read_elsewhere(),
    noop_setting("cluster-replica-validity-factor", "10", AllowedValues::Range(0, INT_MAX))
        .alias("cluster-slave-validity-factor"),
    noop_setting("cluster-slot-migration-log-max-len", "1000", AllowedValues::Range(0, LONG_MAX)),
    noop_setting("cluster-slot-stats-enabled", "no", AllowedValues::Flag),
    noop_setting("slot-migration-max-failover-repl-bytes", "0", AllowedValues::Range(-1, LONG_MAX)),
];
