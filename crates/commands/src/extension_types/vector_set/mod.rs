//! Vector sets and the V* commands. The module `pycluster_vector::set` has the data structure.

mod arguments;
mod inspect;
mod load_chunk;
mod members;
mod modify;
mod similarity;

use pycluster_protocol::{Flags, Group, KeyFlags, KeySpec};
use pycluster_store::extension_types::vector_set::TYPE;
use pycluster_store::keyspace::{ExtensionRef, HashedKey, Keys, WrongType};
use pycluster_vector::set::VectorSet;

use crate::Command;
use crate::call::{Call, CommandResult};

pub(in crate::extension_types) const TABLES: &[&[Command]] =
    &[inspect::TABLE, members::TABLE, modify::TABLE, load_chunk::TABLE, similarity::TABLE];

const READ_KEY: KeyFlags = KeyFlags::RO.union(KeyFlags::ACCESS);
const WRITE_KEY: KeyFlags = KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE);

/// Returns the table row of a command on the key in its first argument.
const fn command(
    name: &'static str,
    arity: i32,
    flags: Flags,
    handler: fn(&mut Call<'_>) -> CommandResult,
) -> Command {
    Command::new(name, arity, Group::Module, handler).flags(flags).keys(if flags.contains(Flags::WRITE) {
        const { &[KeySpec::one(1, WRITE_KEY)] }
    } else {
        const { &[KeySpec::one(1, READ_KEY)] }
    })
}

/// Looks up a set for reading.
fn read<'k>(keys: &'k mut Keys<'_>, key: &HashedKey<'_>) -> Result<Option<&'k VectorSet>, WrongType> {
    match keys.extension(key, &TYPE)? {
        Some(ExtensionRef::Object(set)) => Ok(Some(set)),
        Some(ExtensionRef::Packed(_)) => unreachable!("vector sets are never packed"),
        None => Ok(None),
    }
}

/// Looks up a set and the position of one of its elements.
fn read_element<'k>(
    keys: &'k mut Keys<'_>,
    key: &HashedKey<'_>,
    name: &[u8],
) -> Result<Option<(&'k VectorSet, u32)>, WrongType> {
    Ok(read(keys, key)?.and_then(|set| Some((set, set.position(name)?))))
}
