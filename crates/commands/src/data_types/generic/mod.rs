//! Generic commands, which work on keys of any type.

mod copy;
mod delete;
mod dump;
mod exists;
pub(crate) mod expire;
mod migrate;
mod object;
mod rename;
mod restore;
mod restore_chunks;
pub(crate) mod routed_scan;
mod scan;
mod sort;
mod sort_elements;
mod sort_options;
mod sort_pattern;

use pycluster_protocol::KeyFlags;

use crate::Command;

const READ_AND_DELETE_KEY_FLAGS: KeyFlags = KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::DELETE);
const MULTI_SHARD_SUM_TIPS: &[&str] = &["request_policy:multi_shard", "response_policy:agg_sum"];

/// The command tables of all submodules.
pub(crate) const TABLES: &[&[Command]] = &[
    copy::TABLE,
    delete::TABLE,
    dump::TABLE,
    exists::TABLE,
    expire::TABLE,
    migrate::TABLE,
    object::TABLE,
    rename::TABLE,
    restore::TABLE,
    restore_chunks::TABLE,
    scan::TABLE,
    sort::TABLE,
];
