//! Cluster settings. Most are inert, because a node learns the cluster's state from its host's bus.

use super::{Allowed, INT, Kind, LONG, SIZE, Setting, inert, row};

const PORT: Allowed = Allowed::Range(0, 65_535);

pub(super) const TABLE: &[Setting] = &[
    inert("cluster-enabled", "no", Allowed::DefaultOnly("cluster nodes are started by pycluster up"))
        .startup_only(),
    inert("cluster-node-timeout", "2000", Allowed::Range(0, LONG))
        .with_unit("ms")
        .read_elsewhere()
        .accepts_current_value(),
    inert("cluster-require-full-coverage", "no", Allowed::Flag).read_elsewhere().accepts_current_value(),
    inert("cluster-allow-reads-when-down", "no", Allowed::Flag),
    inert("cluster-allow-pubsubshard-when-down", "yes", Allowed::Flag),
    inert("cluster-allow-replica-migration", "yes", Allowed::Flag).read_elsewhere(),
    inert("cluster-announce-bus-port", "0", PORT),
    inert("cluster-announce-client-ipv4", "", Allowed::Any),
    inert("cluster-announce-client-ipv6", "", Allowed::Any),
    inert("cluster-announce-client-port", "0", PORT),
    inert("cluster-announce-client-tls-port", "0", PORT),
    inert("cluster-announce-hostname", "", Allowed::Host).read_elsewhere(),
    inert("cluster-announce-human-nodename", "", Allowed::Any),
    inert("cluster-announce-ip", "", Allowed::Host).read_elsewhere(),
    inert("cluster-announce-port", "0", PORT).read_elsewhere(),
    inert("cluster-announce-tls-port", "0", PORT),
    inert("cluster-blacklist-ttl", "60", Allowed::Range(-INT - 1, INT)).with_unit("s"),
    inert("cluster-config-file", "nodes.conf", Allowed::Any).startup_only(),
    inert("cluster-config-save-behavior", "sync", Allowed::Keywords(&["sync", "best-effort"])),
    inert("cluster-databases", "1", Allowed::DefaultOnly("cluster mode supports only one database"))
        .startup_only(),
    memory!("cluster-link-sendbuf-limit", cluster_link_sendbuf_limit, 0, SIZE),
    inert("cluster-manual-failover-timeout", "5000", Allowed::Range(1, INT)).with_unit("ms"),
    inert("cluster-migration-barrier", "1", Allowed::Range(0, INT)).read_elsewhere(),
    inert("cluster-port", "0", PORT).startup_only(),
    inert(
        "cluster-preferred-endpoint-type",
        "ip",
        Allowed::Keywords(&["ip", "hostname", "unknown-endpoint"]),
    )
    .read_elsewhere(),
    inert("cluster-replica-no-failover", "no", Allowed::Flag)
        .alias("cluster-slave-no-failover")
        .read_elsewhere(),
    inert("cluster-replica-validity-factor", "10", Allowed::Range(0, INT))
        .alias("cluster-slave-validity-factor"),
    inert("cluster-slot-migration-log-max-len", "1000", Allowed::Range(0, LONG)),
    inert("cluster-slot-stats-enabled", "no", Allowed::Flag),
    inert("slot-migration-max-failover-repl-bytes", "0", Allowed::Range(-1, LONG)),
];
