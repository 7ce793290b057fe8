//! The size limits of the packed encodings of collections.

/// The limits of the packed encodings. A collection that exceeds them is converted to its full encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PackedLimits {
    pub hash_max_listpack_entries: i64,
    /// Maximum size of a field or value, in bytes.
    pub hash_max_listpack_value: u64,
    /// Maximum number of elements in a list node. A negative value sets a size instead, from -1 (4 KiB) to -5
    /// (64 KiB).
    pub list_max_listpack_size: i64,
    /// The number of uncompressed nodes at each end of a list; 0 disables compression.
    pub list_compress_depth: i64,
    pub set_max_intset_entries: i64,
    pub set_max_listpack_entries: i64,
    /// Maximum size of a member, in bytes.
    pub set_max_listpack_value: i64,
    pub zset_max_listpack_entries: i64,
    /// Maximum size of a member, in bytes.
    pub zset_max_listpack_value: u64,
    /// Maximum size of a sparse HyperLogLog, in bytes.
    pub hll_sparse_max_bytes: u64,
    /// Maximum size of a stream node, in bytes; 0 means no limit.
    pub stream_node_max_bytes: u64,
    /// Maximum number of entries in a stream node; 0 means no limit.
    pub stream_node_max_entries: i64,
}

impl Default for PackedLimits {
    fn default() -> Self {
        Self {
            hash_max_listpack_entries: 512,
            hash_max_listpack_value: 64,
            list_max_listpack_size: -2,
            list_compress_depth: 0,
            set_max_intset_entries: 512,
            set_max_listpack_entries: 128,
            set_max_listpack_value: 64,
            zset_max_listpack_entries: 128,
            zset_max_listpack_value: 64,
            hll_sparse_max_bytes: 3_000,
            stream_node_max_bytes: 4_096,
            stream_node_max_entries: 100,
        }
    }
}
