//! Settings of client connections and the protocol.

use super::{Allowed, INT, Kind, LONG, SIZE, Setting, inert, row};
use crate::config::kinds::parse_keyword;

/// The smallest request size limit that Redis allows.
const REQUEST_BYTES_MIN: u64 = 1 << 20;

/// The range that memcached allows for the maximum item size.
const ITEM_BYTES_MIN: u64 = 1 << 10;
const ITEM_BYTES_MAX: u64 = 1 << 30;

/// The default channel permissions of a new user: all or none.
const PUBSUB_DEFAULTS: &[&str] = &["allchannels", "resetchannels"];

pub(super) const TABLE: &[Setting] = &[
    integer!("port", port, 0, 65_535).accepts_current_value(),
    text!("bind", bind).accepts_current_value(),
    inert("bind-source-addr", "", Allowed::Any).accepts_current_value(),
    text!("unixsocket", unixsocket).startup_only(),
    text!("unixsocketgroup", unixsocketgroup).startup_only(),
    row(
        "unixsocketperm",
        Kind::Custom {
            get: |config| format!("{:o}", config.unixsocketperm),
            set: |config, value| {
                let mode = u32::from_str_radix(value, 8)
                    .map_err(|_| "argument couldn't be parsed as an octal number")?;
                if mode > 0o777 {
                    return Err("argument must be between 0 and 777 inclusive".into());
                }
                config.unixsocketperm = mode;
                Ok(())
            },
        },
    )
    .startup_only(),
    flag!("protected-mode", protected_mode),
    secret!("requirepass", requirepass),
    text!("aclfile", aclfile).startup_only(),
    secret!("user", users).unlisted(),
    integer!("acllog-max-len", acllog_max_len, 0, LONG),
    row(
        "acl-pubsub-default",
        Kind::Custom {
            get: |config| PUBSUB_DEFAULTS[usize::from(!config.acl_all_channels)].to_owned(),
            set: |config, value| {
                config.acl_all_channels = parse_keyword(value, PUBSUB_DEFAULTS)? == PUBSUB_DEFAULTS[0];
                Ok(())
            },
        },
    ),
    integer!("maxclients", maxclients, 1, u32::MAX as i64),
    inert("max-new-connections-per-cycle", "10", Allowed::Range(1, 1_000)),
    inert("max-new-tls-connections-per-cycle", "1", Allowed::Range(1, 1_000)),
    integer!("timeout", timeout, 0, INT).with_unit("s"),
    integer!("tcp-keepalive", tcp_keepalive, 0, INT).with_unit("s"),
    integer!("tcp-backlog", tcp_backlog, 0, INT).startup_only(),
    inert("mptcp", "no", Allowed::DefaultOnly("multipath TCP is not supported")).startup_only(),
    inert("socket-mark-id", "0", Allowed::DefaultOnly("socket marks are not supported")).startup_only(),
    memory!("client-query-buffer-limit", client_query_buffer_limit, REQUEST_BYTES_MIN, SIZE),
    memory!("client-output-pause-bytes", client_output_pause_bytes, 0, SIZE),
    integer!("client-stall-timeout", client_stall_timeout, 0, INT).with_unit("s"),
    row(
        "client-output-buffer-limit",
        Kind::Custom {
            get: |config| config.output_limits.text(),
            set: |config, value| {
                config.output_limits = config.output_limits.updated_from(value)?;
                Ok(())
            },
        },
    ),
    memory!("proto-max-bulk-len", proto_max_bulk_len, REQUEST_BYTES_MIN, SIZE),
    memory!("item-size-max", item_size_max, ITEM_BYTES_MIN, ITEM_BYTES_MAX),
    flag!("memcached-shutdown", memcached_shutdown),
    integer!("tracking-table-max-keys", tracking_table_max_keys, 0, LONG),
    inert("io-threads", "1", Allowed::Range(1, 256)),
    inert("io-threads-always-active", "no", Allowed::Flag).hidden(),
    inert("io-threads-do-reads", "no", Allowed::Flag).hidden(),
    inert("min-io-threads-avoid-copy-reply", "7", Allowed::Range(0, INT)).hidden(),
    inert("min-string-size-avoid-copy-reply", "16384", Allowed::Range(0, INT)).hidden(),
    inert("min-string-size-avoid-copy-reply-threaded", "65536", Allowed::Range(0, INT)).hidden(),
    inert("prefetch-batch-max-size", "16", Allowed::Range(0, 128)),
    inert("extended-redis-compatibility", "no", Allowed::Flag),
    row(
        "redis-version",
        Kind::Custom {
            get: |config| config.redis_version.to_string(),
            set: |config, value| {
                config.redis_version = crate::version::Version::parse(value)
                    .ok_or("argument must be three numbers from 0 to 255, such as 7.2.4")?;
                Ok(())
            },
        },
    ),
];
