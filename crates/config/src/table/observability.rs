//! Observability settings: command logs, latency tracking and keyspace events.

use super::{INT_MAX, Kind, LONG_MAX, Setting, Tag, row};
use crate::{Percentiles, notify};

pub(super) const TABLE: &[Setting] = &[
    integer!("commandlog-execution-slower-than", slow_log.threshold, -1, LONG_MAX)
        .with_unit("µs")
        .alias("slowlog-log-slower-than"),
    integer!("commandlog-slow-execution-max-len", slow_log.max_len, 0, LONG_MAX).alias("slowlog-max-len"),
    integer!("commandlog-request-larger-than", large_request_log.threshold, -1, LONG_MAX).with_unit("bytes"),
    integer!("commandlog-large-request-max-len", large_request_log.max_len, 0, LONG_MAX),
    integer!("commandlog-reply-larger-than", large_reply_log.threshold, -1, LONG_MAX).with_unit("bytes"),
    integer!("commandlog-large-reply-max-len", large_reply_log.max_len, 0, LONG_MAX),
    integer!("latency-monitor-threshold", latency_monitor_threshold, 0, LONG_MAX).with_unit("ms"),
    flag!("latency-tracking", latency_tracking),
    row(
        "latency-tracking-info-percentiles",
        Kind::Custom {
            get: |config| config.latency_percentiles.to_config_string(),
            set: |config, value| {
                config.latency_percentiles = Percentiles::parse(value)?;
                Ok(())
            },
        },
    )
    .tags(&[Tag::MultiValue]),
    row(
        "notify-keyspace-events",
        Kind::Custom {
            get: |config| notify::to_letters(config.notify_keyspace_events),
            set: |config, value| {
                config.notify_keyspace_events = notify::from_letters(value)
                    .ok_or("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")?;
                Ok(())
            },
        },
    )
    .tags(&[Tag::BackedUp]),
    integer!("busy-reply-threshold", busy_reply_threshold, 0, LONG_MAX)
        .with_unit("ms")
        .alias("lua-time-limit"),
    row(
        "hz",
        Kind::Custom {
            get: |config| config.hz.to_string(),
            set: |config, value| {
                // Like Redis, accept any value and clamp it to the supported range.
                config.hz = super::parse_in_range(value, 0, INT_MAX)?.clamp(1, 500);
                Ok(())
            },
        },
    )
    .with_unit("a second"),
];
