//! Count-min sketches, top-k and t-digests, with the code that their commands share. The crate
//! `pycluster_sketch` has the algorithms.
//!
//! All writes are deterministic, so they are replicated verbatim.

pub(crate) mod count_min;
mod storage;
pub(crate) mod t_digest;
pub(crate) mod top_k;

use std::ops::Range;

use pycluster_protocol::{Category, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::{Reply, parse_i64, parse_saturating};

use crate::Command;
use crate::call::{Call, CommandResult};

const READ_KEY: KeyFlags = KeyFlags::RO.union(KeyFlags::ACCESS);
/// The key of a command that creates a sketch or adds to it, without returning data.
const INSERT_KEYS: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::INSERT))];
/// The key of a command that modifies a sketch and returns data from it.
const UPDATE_KEYS: &[KeySpec] =
    &[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE))];
/// The keys in `destination numkeys source [source ...]`.
const MERGE_KEYS: &[KeySpec] =
    &[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::UPDATE)), KeySpec::with_numkeys(2, 1, READ_KEY)];
const FAST_READ: Flags = Flags::READONLY.union(Flags::FAST);
const WRITE: Flags = Flags::WRITE.union(Flags::DENYOOM);
const FAST_WRITE: Flags = WRITE.union(Flags::FAST);

type Handler = fn(&mut Call<'_>) -> CommandResult;

/// Returns the table row of a command that reads the key in its first argument.
const fn read_command(name: &'static str, arity: i32, category: Category, handler: Handler) -> Command {
    Command::new(name, arity, Group::Module, handler)
        .with_categories(category)
        .flags(Flags::READONLY)
        .keys(const { &[KeySpec::one(1, READ_KEY)] })
}

/// Returns the table row of a write command, without its keys.
const fn write_command(name: &'static str, arity: i32, category: Category, handler: Handler) -> Command {
    Command::new(name, arity, Group::Module, handler).with_categories(category).flags(WRITE)
}

/// Parses a non-negative integer.
#[inline]
fn parse_unsigned(text: &[u8]) -> Option<u64> {
    parse_i64(text).and_then(|value| u64::try_from(value).ok())
}

/// Parses a size of a new sketch. Invalid text becomes 0, which no size can be.
fn parse_size(text: &[u8]) -> u64 {
    parse_saturating(text).and_then(|value| u64::try_from(value).ok()).unwrap_or(0)
}

/// Returns the argument indexes of a merge's source keys, or `None` if `numkeys` is not a positive integer or
/// exceeds the arguments.
fn source_indexes(call: &Call<'_>) -> Option<Range<usize>> {
    let count = usize::try_from(parse_unsigned(call.args.get(2))?).ok()?;
    (1..=call.args.len() - 3).contains(&count).then(|| 3..3 + count)
}

/// Writes the names and values of an INFO reply, without the map's header.
fn write_info_fields(reply: &mut Reply, fields: &[(&str, u64)]) {
    for (name, value) in fields {
        reply.simple(name);
        reply.integer(i64::try_from(*value).unwrap_or(i64::MAX));
    }
}
