//! String commands, including bitmaps and HyperLogLogs. Related commands share a file.

mod bitfield;
mod bitmap;
mod bitop;
mod counter;
mod delex;
mod delifeq;
mod get;
mod getorlock;
mod hyperloglog;
mod hyperloglog_debug;
mod increx;
mod lcs;
mod multi_key;
mod range;
mod set;

use pycluster_protocol::{Flags, KeyFlags};

use crate::Command;

const READ_KEY_FLAGS: KeyFlags = KeyFlags::RO.union(KeyFlags::ACCESS);
const READ_AND_UPDATE_KEY_FLAGS: KeyFlags = KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE);
const WRITE_FLAGS: Flags = Flags::WRITE.union(Flags::DENYOOM);

/// The command tables of all submodules.
pub(crate) const TABLES: &[&[Command]] = &[
    bitmap::TABLE,
    bitfield::TABLE,
    bitop::TABLE,
    counter::TABLE,
    delex::TABLE,
    delifeq::TABLE,
    get::TABLE,
    getorlock::TABLE,
    hyperloglog::TABLE,
    hyperloglog_debug::TABLE,
    increx::TABLE,
    lcs::TABLE,
    multi_key::TABLE,
    range::TABLE,
    set::TABLE,
];
