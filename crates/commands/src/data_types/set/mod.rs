//! Set commands.

mod algebra;
mod combine;
mod edit;
mod members;
mod random;
mod scan;
mod smove;

use pycluster_protocol::{Flags, KeyFlags, KeySpec};
use pycluster_resp::Reply;
use pycluster_store::collections::Member;

use crate::Command;

/// Writes a member as a bulk string.
#[inline]
fn reply_member(reply: &mut Reply, member: Member<'_>) {
    match member {
        Member::Text(text) => reply.bulk(text),
        Member::Int(value) => reply.bulk_integer(value),
    }
}

const WRITE_FLAGS: Flags = Flags::WRITE.union(Flags::FAST);
const READ_FLAGS: Flags = Flags::READONLY.union(Flags::FAST);
const METADATA_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RO)];
const READ_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))];

/// The command tables of all submodules.
pub(crate) const TABLES: &[&[Command]] =
    &[algebra::TABLE, members::TABLE, random::TABLE, scan::TABLE, smove::TABLE];
