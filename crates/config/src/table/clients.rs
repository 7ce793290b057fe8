//! Settings of client connections and the protocol.

use super::{AllowedValues, INT_MAX, Kind, LONG_MAX, SIZE_MAX, Scope, Setting, Tag, noop_setting, row};
use crate::kinds::parse_keyword;

/// The smallest request size limit that Redis allows.
const REQUEST_BYTES_MIN: u64 = 1 << 20;

/// The range that memcached allows for the maximum item size.
const ITEM_BYTES_MIN: u64 = 1 << 10;
const ITEM_BYTES_MAX: u64 = 1 << 30;

/// The default channel permissions of a new user: all or none.
const PUBSUB_DEFAULTS: &[&str] = &["allchannels", "resetchannels"];

pub(super) const TABLE: &[Setting] = &[
    integer!("port", port, 0, 65_535).accepts_current_value().scope(Scope::Node).tags(&[Tag::Unique]),
    text!("bind", bind).accepts_current_value().scope(Scope::Host).tags(&[Tag::MultiValue]),
    noop_setting("bind-source-addr", "", AllowedValues::Any).accepts_current_value().scope(Scope::Host),
    text!("unixsocket", unixsocket).startup_only().scope(Scope::Node).tags(&[Tag::Path]),
    text!("unixsocketgroup", unixsocketgroup).startup_only().scope(Scope::Host),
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
    .startup_only()
    .scope(Scope::Host),
    flag!("protected-mode", protected_mode),
    secret!("requirepass", requirepass).tags(&[Tag::Password]),
    text!("aclfile", aclfile).startup_only().scope(Scope::Host).tags(&[Tag::Path]),
    secret!("user", users).unlisted(),
    integer!("acllog-max-len", acllog_max_len, 0, LONG_MAX),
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
    noop_setting("max-new-connections-per-cycle", "10", AllowedValues::Range(1, 1_000)),
    noop_setting("max-new-tls-connections-per-cycle", "1", AllowedValues::Range(1, 1_000)),
    integer!("timeout", timeout, 0, INT_MAX).with_unit("s"),
    integer!("tcp-keepalive", tcp_keepalive, 0, INT_MAX).with_unit("s"),
    integer!("tcp-backlog", tcp_backlog, 0, INT_MAX).startup_only(),
    noop_setting("mptcp", "no", AllowedValues::DefaultOnly("multipath TCP is not supported")).startup_only(),
    noop_setting("socket-mark-id", "0", AllowedValues::DefaultOnly("socket marks are not supported"))
        .startup_only()
        .scope(Scope::Host),
    memory!("client-query-buffer-limit", client_query_buffer_limit, REQUEST_BYTES_MIN, SIZE_MAX),
    memory!("client-output-pause-bytes", client_output_pause_bytes, 0, SIZE_MAX),
    integer!("client-stall-timeout", client_stall_timeout, 0, INT_MAX).with_unit("s"),
    integer!("once-ttl", once_ttl, 1, INT_MAX).with_unit("s"),
    memory!("once-max-memory", once_max_memory, 64 << 10, SIZE_MAX),
    integer!("search-timeout", search_timeout, 0, INT_MAX).with_unit("ms"),
    row(
        "client-output-buffer-limit",
        Kind::Custom {
            get: |config| config.output_limits.to_config_string(),
            set: |config, value| {
                config.output_limits = config.output_limits.updated_from(value)?;
                Ok(())
            },
        },
    )
    .tags(&[Tag::Cumulative, Tag::MultiValue]),
    memory!("proto-max-bulk-len", proto_max_bulk_len, REQUEST_BYTES_MIN, SIZE_MAX),
    memory!("item-size-max", item_size_max, ITEM_BYTES_MIN, ITEM_BYTES_MAX).scope(Scope::Port),
    flag!("memcached-shutdown", memcached_shutdown),
    integer!("tracking-table-max-keys", tracking_table_max_keys, 0, LONG_MAX),
    noop_setting("io-threads", "1", AllowedValues::Range(1, 256)),
    noop_setting("io-threads-always-active", "no", AllowedValues::Flag).hidden(),
    noop_setting("io-threads-do-reads", "no", AllowedValues::Flag).hidden(),
    noop_setting("min-io-threads-avoid-copy-reply", "7", AllowedValues::Range(0, INT_MAX)).hidden(),
    noop_setting("min-string-size-avoid-copy-reply", "16384", AllowedValues::Range(0, INT_MAX)).hidden(),
    noop_setting("min-string-size-avoid-copy-reply-threaded", "65536", AllowedValues::Range(0, INT_MAX))
        .hidden(),
    noop_setting("prefetch-batch-max-size", "16", AllowedValues::Range(0, 128)),
    noop_setting("extended-redis-compatibility", "no", AllowedValues::Flag),
    row(
        "redis-version",
        Kind::Custom {
            get: |config| config.redis_version.to_string(),
            set: |config, value| {
                config.redis_version = pycluster_system::version::Version::parse(value)
                    .ok_or("argument must be three numbers from 0 to 255, such as 7.2.4")?;
                Ok(())
            },
        },
    ),
];
