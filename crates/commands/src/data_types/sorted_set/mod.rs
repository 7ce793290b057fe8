//! Sorted set commands.

pub(crate) mod add;
mod algebra;
mod blocking;
mod bounds;
mod combine;
pub(crate) mod edit;
mod random;
mod range;
mod rank;
mod remove;
mod score;
pub(crate) mod store;
pub(crate) mod value;

use pycluster_resp::{Protocol, Reply};

use crate::Command;

/// Writes a member and its score: as a nested pair in RESP3, as two consecutive elements in RESP2.
#[inline]
fn reply_pair(reply: &mut Reply, member: &[u8], score: f64) {
    if reply.protocol == Protocol::Resp3 {
        reply.array(2);
    }
    reply.bulk(member);
    reply.double(score);
}

/// Writes the array header for `count` calls of [`reply_pair`].
fn write_pairs_header(reply: &mut Reply, count: usize) {
    reply.array(if reply.protocol == Protocol::Resp3 { count } else { 2 * count });
}

/// The command tables of all submodules.
pub(crate) const TABLES: &[&[Command]] = &[
    add::TABLE,
    algebra::TABLE,
    blocking::TABLE,
    random::TABLE,
    range::TABLE,
    rank::TABLE,
    remove::TABLE,
    score::TABLE,
];
