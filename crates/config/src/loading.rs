//! Derives the limits and options for loading values from the configuration.

use pycluster_store::collections::list::Fill;
use pycluster_store::collections::{HashLimits, SetLimits};
use pycluster_store::rdb::read::{LoadLimits, LoadOptions};

use super::Config;

/// The hard limit on string length, regardless of the setting: data structures store lengths in 31 bits.
const STRING_BYTES_MAX: u64 = (1 << 31) - 1;

impl Config {
    /// Returns the maximum length of a new string. With `is_replayed`, another node or an earlier process has
    /// accepted the string, so a lower `proto-max-bulk-len` must not refuse it.
    #[inline]
    pub fn string_bytes_max(&self, is_replayed: bool) -> u64 {
        if is_replayed { STRING_BYTES_MAX } else { self.proto_max_bulk_len.min(STRING_BYTES_MAX) }
    }

    /// Returns the limits for loaded values.
    pub fn load_limits(&self) -> LoadLimits {
        let packed = &self.packed;
        let entries = |setting: i64| usize::try_from(setting).unwrap_or(0);
        let bytes = |setting: u64| usize::try_from(setting).unwrap_or(usize::MAX);
        LoadLimits {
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
            // Strings may have been created under a higher `proto-max-bulk-len`.
            string_bytes: STRING_BYTES_MAX,
        }
    }

    /// Returns the options for loading. Keys and fields that expired before
    /// `expired_before_ms` are skipped.
    pub fn load_options(&self, expired_before_ms: i64) -> LoadOptions {
        LoadOptions {
            limits: self.load_limits(),
            expired_before_ms,
            allow_newer_versions: self.rdb_later_versions,
        }
    }
}
