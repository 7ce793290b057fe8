//! Settings of the packed encodings and of stream idempotency.

use super::{INT_MAX, Kind, LONG_MAX, SIZE_MAX, Setting, row};

pub(super) const TABLE: &[Setting] = &[
    integer!("hash-max-listpack-entries", packed.hash_max_listpack_entries, 0, LONG_MAX)
        .alias("hash-max-ziplist-entries"),
    memory!("hash-max-listpack-value", packed.hash_max_listpack_value, 0, SIZE_MAX)
        .alias("hash-max-ziplist-value"),
    integer!("list-max-listpack-size", packed.list_max_listpack_size, -INT_MAX - 1, INT_MAX)
        .alias("list-max-ziplist-size"),
    integer!("list-compress-depth", packed.list_compress_depth, 0, INT_MAX),
    integer!("set-max-intset-entries", packed.set_max_intset_entries, 0, LONG_MAX),
    integer!("set-max-listpack-entries", packed.set_max_listpack_entries, 0, LONG_MAX),
    integer!("set-max-listpack-value", packed.set_max_listpack_value, 0, LONG_MAX).with_unit("bytes"),
    integer!("zset-max-listpack-entries", packed.zset_max_listpack_entries, 0, LONG_MAX)
        .alias("zset-max-ziplist-entries"),
    memory!("zset-max-listpack-value", packed.zset_max_listpack_value, 0, SIZE_MAX)
        .alias("zset-max-ziplist-value"),
    memory!("hll-sparse-max-bytes", packed.hll_sparse_max_bytes, 0, SIZE_MAX),
    memory!("stream-node-max-bytes", packed.stream_node_max_bytes, 0, SIZE_MAX),
    integer!("stream-node-max-entries", packed.stream_node_max_entries, 0, LONG_MAX),
    integer!("stream-idmp-duration", stream_idmp_duration, 1, 86_400).with_unit("s"),
    integer!("stream-idmp-maxsize", stream_idmp_maxsize, 1, 10_000),
];
