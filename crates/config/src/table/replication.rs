//! Replication settings.

use super::{AllowedValues, INT_MAX, Kind, LONG_MAX, SIZE_MAX, Scope, Setting, Tag, noop_setting, row};
use crate::Consistency;
use crate::kinds::parse_keyword;

pub(super) const TABLE: &[Setting] = &[
    noop_setting(
        "replicaof",
        "",
        AllowedValues::DefaultOnly("the cluster decides which primary a node replicates from"),
    )
    .startup_only()
    .alias("slaveof")
    .scope(Scope::Node)
    .tags(&[Tag::MultiValue]),
    secret!("primaryauth", primary_auth).alias("masterauth").tags(&[Tag::Password]),
    secret!("primaryuser", primary_user).alias("masteruser"),
    integer!("min-replicas-max-lag", replication.min_replicas_max_lag, 0, INT_MAX)
        .with_unit("s")
        .alias("min-slaves-max-lag"),
    integer!("min-replicas-to-write", replication.min_replicas_to_write, 0, INT_MAX)
        .alias("min-slaves-to-write"),
    memory!("repl-backlog-size", replication.backlog_bytes, 1, SIZE_MAX),
    integer!("repl-backlog-ttl", replication.backlog_ttl_s, 0, LONG_MAX).with_unit("s"),
    noop_setting("repl-disable-tcp-nodelay", "no", AllowedValues::Flag),
    noop_setting(
        "repl-diskless-load",
        "disabled",
        AllowedValues::Keywords(&["disabled", "on-empty-db", "swapdb", "flush-before-load"]),
    ),
    noop_setting("repl-diskless-sync", "yes", AllowedValues::Flag),
    integer!("repl-diskless-sync-delay", replication.sync_delay_s, 0, INT_MAX).with_unit("s"),
    integer!("repl-diskless-sync-max-replicas", replication.sync_replicas_max, 0, INT_MAX),
    noop_setting("repl-mptcp", "no", AllowedValues::Flag).startup_only(),
    integer!("repl-ping-replica-period", replication.ping_period_s, 1, INT_MAX)
        .with_unit("s")
        .alias("repl-ping-slave-period"),
    integer!("repl-timeout", replication.timeout_s, 1, INT_MAX).with_unit("s"),
    row(
        "consistency",
        Kind::Custom {
            get: |config| match config.replication.consistency {
                Consistency::Eventual => "eventual".to_owned(),
                Consistency::Acknowledged => "acknowledged".to_owned(),
            },
            set: |config, value| {
                let keyword = parse_keyword(value, &["eventual", "acknowledged"])?;
                config.replication.consistency =
                    if keyword == "eventual" { Consistency::Eventual } else { Consistency::Acknowledged };
                Ok(())
            },
        },
    )
    .scope(Scope::Port)
    .tags(&[Tag::Failover, Tag::Uniform]),
    // Not a value of `consistency`, because clients treat each value except `eventual` as acknowledged mode.
    row(
        "consistency-default",
        Kind::Custom {
            get: |config| {
                let replication = &config.replication;
                let otherwise = if replication.confirms_deletions { "deletions" } else { "eventual" };
                if replication.is_replicated_by_default { "replicated" } else { otherwise }.to_owned()
            },
            set: |config, value| {
                let keyword = parse_keyword(value, &["eventual", "deletions", "replicated"])?;
                config.replication.confirms_deletions = keyword != "eventual";
                config.replication.is_replicated_by_default = keyword == "replicated";
                Ok(())
            },
        },
    )
    .hidden(),
    integer!("ack-replicas", replication.ack_replicas, 1, 255).tags(&[Tag::Failover, Tag::Uniform]),
    integer!("ack-timeout", replication.ack_timeout_ms, 0, INT_MAX).with_unit("ms"),
    noop_setting("dual-channel-replication-enabled", "no", AllowedValues::Flag),
    noop_setting(
        "propagation-error-behavior",
        "ignore",
        AllowedValues::Keywords(&["ignore", "panic", "panic-on-replicas"]),
    ),
    text!("replica-announce-ip", replica_announce_ip).alias("slave-announce-ip").scope(Scope::Host),
    noop_setting("sentinel-master-names", "mymaster", AllowedValues::Any).read_elsewhere().scope(Scope::Port),
    integer!("replica-announce-port", replication.announce_port, 0, 65_535)
        .alias("slave-announce-port")
        .scope(Scope::Host)
        .tags(&[Tag::Unique]),
    flag!("replica-announced", replication.announced),
    noop_setting("replica-ignore-disk-write-errors", "no", AllowedValues::Flag),
    noop_setting("replica-ignore-maxmemory", "yes", AllowedValues::Flag).alias("slave-ignore-maxmemory"),
    noop_setting("replica-lazy-flush", "yes", AllowedValues::Flag).alias("slave-lazy-flush"),
    integer!("replica-priority", replication.priority, 0, INT_MAX).alias("slave-priority"),
    flag!("replica-read-only", replication.read_only).alias("slave-read-only"),
    flag!("replica-serve-stale-data", replication.serve_stale_data).alias("slave-serve-stale-data"),
];
