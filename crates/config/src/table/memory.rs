//! Memory settings: limits, eviction, lazy freeing, expiry and defragmentation.

use pycluster_store::evict::{Policy, ProtectedPatterns};

use super::{AllowedValues, INT_MAX, Kind, LONG_MAX, SIZE_MAX, Scope, Setting, Tag, noop_setting, row};
use crate::MemoryShare;
use crate::kinds::invalid_keyword_error;

pub(super) const TABLE: &[Setting] = &[
    memory!("maxmemory", configured_maxmemory, 0, u64::MAX).scope(Scope::Port).tags(&[Tag::BackedUp]),
    row(
        "maxmemory-policy",
        Kind::Custom {
            get: |config| config.maxmemory_policy.name().to_owned(),
            set: |config, value| {
                config.maxmemory_policy =
                    Policy::from_name(value).ok_or_else(|| invalid_keyword_error(&Policy::NAMES))?;
                Ok(())
            },
        },
    )
    .scope(Scope::Port)
    .tags(&[Tag::BackedUp]),
    row(
        "eviction-protect",
        Kind::Custom {
            get: |config| config.eviction_protect.to_string(),
            set: |config, value| {
                config.eviction_protect = ProtectedPatterns::parse(value)?;
                Ok(())
            },
        },
    )
    .scope(Scope::Port)
    .tags(&[Tag::Cumulative]),
    flag!("eviction-advice", eviction_advice),
    integer!("maxmemory-samples", maxmemory_samples, 1, 64).scope(Scope::Port),
    integer!("maxmemory-eviction-tenacity", maxmemory_eviction_tenacity, 0, 100),
    row(
        "maxmemory-clients",
        Kind::Custom {
            get: |config| config.maxmemory_clients.to_string(),
            set: |config, value| {
                config.maxmemory_clients = MemoryShare::parse(value)?;
                Ok(())
            },
        },
    )
    .with_unit("bytes")
    .scope(Scope::Port),
    row(
        "coordination-memory-max",
        Kind::Custom {
            get: |config| config.maxmemory_coordination.to_string(),
            set: |config, value| {
                config.maxmemory_coordination = MemoryShare::parse(value)?;
                Ok(())
            },
        },
    )
    .with_unit("bytes")
    .scope(Scope::Port),
    memory!("script-memory-max", script_memory_max, 0, SIZE_MAX),
    integer!("lfu-log-factor", lfu_log_factor, 0, INT_MAX).scope(Scope::Port),
    integer!("lfu-decay-time", lfu_decay_time, 0, INT_MAX).with_unit("min").scope(Scope::Port),
    integer!("active-expire-effort", active_expire_effort, 1, 10),
    noop_setting("activerehashing", "yes", AllowedValues::Flag),
    flag!("lazyfree-lazy-eviction", lazyfree_lazy_eviction),
    flag!("lazyfree-lazy-expire", lazyfree_lazy_expire),
    flag!("lazyfree-lazy-server-del", lazyfree_lazy_server_del),
    noop_setting("lazyfree-lazy-user-del", "yes", AllowedValues::Flag),
    noop_setting("lazyfree-lazy-user-flush", "yes", AllowedValues::Flag),
    flag!("huge-pages", huge_pages),
    flag!("value-compression", value_compression),
    flag!("activedefrag", defragmentation.active),
    integer!("active-defrag-cycle-max", defragmentation.cycle_max, 1, 99),
    integer!("active-defrag-cycle-min", defragmentation.cycle_min, 1, 99),
    integer!("active-defrag-cycle-us", defragmentation.cycle_us, 0, 100_000).with_unit("µs"),
    memory!("active-defrag-ignore-bytes", defragmentation.ignore_bytes, 1, SIZE_MAX),
    noop_setting("active-defrag-max-scan-fields", "1000", AllowedValues::Range(1, LONG_MAX)),
    integer!("active-defrag-threshold-lower", defragmentation.threshold_lower, 0, 1_000),
    integer!("active-defrag-threshold-upper", defragmentation.threshold_upper, 0, 1_000),
    noop_setting("jemalloc-bg-thread", "yes", AllowedValues::Flag),
];
