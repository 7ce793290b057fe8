//! Derives the limits and options for loading values from the configuration.

use super::Config;
use crate::collections::list::Fill;
use crate::collections::{HashLimits, SetLimits};
use crate::rdb::read::{LoadLimits, LoadOptions};

/// The hard limit on string length, regardless of the setting: data structures store lengths in 31 bits.
const STRING_BYTES_MAX: u64 = (1 << 31) - 1;
/// The limit for loading never drops below this, because strings may have been created under a higher
/// setting.
const STRING_BYTES_MIN: u64 = 512 << 20;

impl LoadLimits {
    /// Returns the limits that the configuration specifies.
    pub fn from_config(config: &Config) -> Self {
        let packed = &config.packed;
        let entries = |setting: i64| usize::try_from(setting).unwrap_or(0);
        let bytes = |setting: u64| usize::try_from(setting).unwrap_or(usize::MAX);
        Self {
            hash: HashLimits {
                entries: entries(packed.hash_max_listpack_entries),
                value_bytes: bytes(packed.hash_max_listpack_value),
            },
            set: SetLimits {
                intset_entries: entries(packed.set_max_intset_entries),
                listpack_entries: entries(packed.set_max_listpack_entries),
                listpack_value_bytes: entries(packed.set_max_listpack_value),
            },
            list: Fill::new(packed.list_max_listpack_size),
            zset_entries: entries(packed.zset_max_listpack_entries),
            zset_value_bytes: bytes(packed.zset_max_listpack_value),
            string_bytes: config.proto_max_bulk_len.clamp(STRING_BYTES_MIN, STRING_BYTES_MAX),
        }
    }
}

impl LoadOptions {
    /// Returns the options that the configuration specifies. Keys and fields that expired before
    /// `expired_before_ms` are skipped.
    pub fn from_config(config: &Config, expired_before_ms: i64) -> Self {
        Self {
            limits: LoadLimits::from_config(config),
            expired_before_ms,
            allow_newer_versions: config.rdb_later_versions,
        }
    }
}
