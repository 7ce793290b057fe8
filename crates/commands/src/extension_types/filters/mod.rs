//! Bloom and cuckoo filters, and the BF.* and CF.* commands. The crate `pycluster_sketch` has the algorithms
//! and the formats.

pub(super) mod bloom;
mod chunks;
pub(super) mod cuckoo;
mod insert;

use std::ops::RangeInclusive;

use pycluster_store::extension_types::filters::{Stored, StoredLayout};

use pycluster_protocol::{Category, CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::{Reply, parse_saturating};
use pycluster_server::observe::process::system_memory_bytes;
use pycluster_store::keyspace::{ExtensionRef, HashedKey, Keys, NewExpiry};

use crate::Command;
use crate::call::{Call, CommandResult};

const CAPACITY_MAX: i64 = 1 << 30;
const EXPANSION_MAX: i64 = 1 << 15;
/// The flags of a command that can create or enlarge a filter.
const GROWS: Flags = Flags::WRITE.union(Flags::DENYOOM);
const WRITE_KEY: KeyFlags = KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE);

const NOT_FOUND: CommandError = CommandError::from_static("ERR not found");
const KEY_EXISTS: CommandError = CommandError::from_static("ERR item exists");
const INCOMPLETE: CommandError = CommandError::from_static(
    "ERR the filter is only partly loaded: send its remaining chunks with LOADCHUNK, or delete it",
);
const TOO_LARGE: CommandError = CommandError::from_static(
    "ERR could not create filter: it exceeds the size limit of 8 GiB or the memory of the machine",
);

/// The properties that differ between the two kinds of filter.
trait Kind: StoredLayout {
    const CATEGORY: Category;
    /// A client's command cannot expand a filter beyond this number of sub-filters.
    const SUB_FILTERS_MAX: usize;

    fn contains(filter: &Stored<Self>, item: &[u8]) -> bool;

    /// Writes the data of SCANDUMP's last reply.
    fn reply_end_of_dump(reply: &mut Reply);
}

/// Returns the table row of a command whose first argument is the key of a filter.
const fn command<L: Kind>(
    name: &'static str,
    arity: i32,
    flags: Flags,
    handler: fn(&mut Call<'_>) -> CommandResult,
) -> Command {
    let keys: &[KeySpec] = if flags.contains(Flags::WRITE) {
        const { &[KeySpec::one(1, WRITE_KEY)] }
    } else {
        const { &[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))] }
    };
    Command::new(name, arity, Group::Module, handler).with_categories(L::CATEGORY).flags(flags).keys(keys)
}

/// BF.EXISTS and CF.EXISTS: key item
fn exists<L: Kind>(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let filter = lookup_complete::<L>(&mut call.keys, &key)?;
    call.reply.boolean(filter.is_some_and(|filter| L::contains(filter, call.args.get(2))));
    Ok(())
}

/// BF.MEXISTS and CF.MEXISTS: key item [item ...]
fn mexists<L: Kind>(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let filter = lookup_complete::<L>(&mut call.keys, &key)?;
    call.reply.array(call.args.len() - 2);
    for item in call.args.iter_from(2) {
        call.reply.boolean(filter.is_some_and(|filter| L::contains(filter, item)));
    }
    Ok(())
}

/// Looks up a filter for reading.
#[inline]
fn lookup<'k, L: Kind>(
    keys: &'k mut Keys<'_>,
    key: &HashedKey<'_>,
) -> Result<Option<&'k Stored<L>>, CommandError> {
    Ok(keys.extension(key, L::value_type())?.map(|found| match found {
        ExtensionRef::Object(filter) => filter,
        ExtensionRef::Packed(_) => unreachable!("filters are never packed"),
    }))
}

/// Looks up a filter for testing items, which fails if it is only partly loaded.
#[inline]
fn lookup_complete<'k, L: Kind>(
    keys: &'k mut Keys<'_>,
    key: &HashedKey<'_>,
) -> Result<Option<&'k Stored<L>>, CommandError> {
    match lookup::<L>(keys, key)? {
        Some(filter) if filter.is_incomplete() => Err(INCOMPLETE),
        found => Ok(found),
    }
}

/// Applies `edit` to the filter at `key`, if there is one. Fails if it is only partly loaded, because a later
/// chunk would overwrite the change.
#[inline]
fn edit_complete<L: Kind, T>(
    keys: &mut Keys<'_>,
    key: &HashedKey<'_>,
    edit: impl FnOnce(&mut Stored<L>) -> T,
) -> Result<Option<T>, CommandError> {
    // Another server, or an earlier release, may have accepted the change.
    let is_replaying = keys.is_replaying();
    let checked = |filter: &mut Stored<L>| {
        if filter.is_incomplete() && !is_replaying { Err(INCOMPLETE) } else { Ok(edit(filter)) }
    };
    keys.edit_extension(key, L::value_type(), checked)?.transpose()
}

/// Creates a filter at the command's key, which must not exist, and replies OK.
fn reserve<L: Kind>(call: &mut Call<'_>, layout: L) -> CommandResult {
    let key = call.key(1);
    if call.keys.edit_extension(&key, L::value_type(), |_: &mut Stored<L>| ())?.is_some() {
        return Err(KEY_EXISTS);
    }
    create(call, &key, layout)?;
    call.record_change_without_event(&key);
    call.reply.ok();
    Ok(())
}

/// Stores an empty filter if there is enough memory.
fn create<L: Kind>(call: &mut Call<'_>, key: &HashedKey<'_>, layout: L) -> CommandResult {
    let bytes = Stored::array_bytes_for(&layout);
    check_size(call, bytes, bytes)?;
    call.keys.set_extension(key, Stored::new(layout), NewExpiry::None);
    Ok(())
}

/// Checks that a filter may grow by `added_bytes` to `total_bytes`.
fn check_size(call: &Call<'_>, total_bytes: usize, added_bytes: usize) -> CommandResult {
    /// Smaller filters skip the system call.
    const LARGE_BYTES: usize = 1 << 20;
    call.check_allocation(total_bytes as u64, added_bytes as u64)?;
    // Pages are allocated by later writes, so without `maxmemory` nothing else would reject an absurd size.
    if total_bytes > LARGE_BYTES && !call.keys.is_replaying() && total_bytes as u64 > system_memory_bytes() {
        return Err(TOO_LARGE);
    }
    Ok(())
}

/// Returns the argument that follows the option at `index`, and advances `index` to it.
fn option_value<'a>(call: &Call<'a>, index: &mut usize) -> Result<&'a [u8], CommandError> {
    *index += 1;
    if *index < call.args.len() { Ok(call.args.get(*index)) } else { Err(CommandError::SYNTAX) }
}

/// Parses the integer parameter `name`, which must be in `range`.
fn parse_in_range(text: &[u8], name: &str, range: RangeInclusive<i64>) -> Result<i64, CommandError> {
    let value = parse_saturating(text).ok_or_else(|| CommandError::new(format!("ERR bad {name}")))?;
    if range.contains(&value) {
        return Ok(value);
    }
    Err(CommandError::new(format!("ERR {name} must be in the range [{}, {}]", range.start(), range.end())))
}

/// Converts a counter for a reply. A restored filter can have any value.
fn saturate(count: u64) -> i64 {
    count.try_into().unwrap_or(i64::MAX)
}
